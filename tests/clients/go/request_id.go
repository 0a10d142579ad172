package main

// The snippet of docs/manual/clients/gocql.md; tests/clients/request_ids.rs runs it.

import (
	"time"

	gocql "github.com/apache/cassandra-gocql-driver/v2"
)

func sendTwice() error {
	cluster := gocql.NewCluster(contactPoints[0])
	cluster.Keyspace = "ks"
	cluster.Timeout, cluster.ConnectTimeout = time.Minute, time.Minute
	session, err := cluster.CreateSession()
	if err != nil {
		return err
	}
	defer session.Close()

	id, err := gocql.RandomUUID()
	if err != nil {
		return err
	}
	update := session.Query("UPDATE views SET total = total + 1 WHERE page = '/home'").
		CustomPayload(map[string][]byte{"starling-request-id": id.Bytes()}).
		Idempotent(true)
	if err := update.Exec(); err != nil {
		return err
	}
	return update.Exec() // a retry: the total stays 1
}
