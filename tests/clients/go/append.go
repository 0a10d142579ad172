package main

// The load of tests/clients/stops.rs, which describes the variables and the output.

import (
	"fmt"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"time"
)

const writers = 8

func appendUntilStopped() error {
	first, err := strconv.ParseInt(os.Getenv("TEST_FIRST_KEY"), 10, 64)
	if err != nil {
		return err
	}
	pause, err := time.ParseDuration(os.Getenv("TEST_PAUSE_MS") + "ms")
	if err != nil {
		return err
	}
	session, err := connect(tokenAware())
	if err != nil {
		return err
	}
	var sent atomic.Int64
	var isStopped atomic.Bool
	var running sync.WaitGroup
	for range writers {
		running.Add(1)
		go func() {
			defer running.Done()
			for !isStopped.Load() {
				key := first + sent.Add(1) - 1
				if err := session.Query("UPDATE ks.lists SET l = l + [1] WHERE k = ?", key).Exec(); err != nil {
					fmt.Printf("failed %d: %v\n", key, err)
				}
				time.Sleep(pause)
			}
		}()
	}
	for !isStopped.Load() {
		time.Sleep(20 * time.Millisecond)
		_, err := os.Stat(os.Getenv("TEST_STOP"))
		isStopped.Store(err == nil)
	}
	running.Wait()
	fmt.Printf("sent %d\n", sent.Load())
	return session.close()
}
