'use strict';
// Connecting as the script's contract says: one contact point, token-aware, QUORUM, patient.

const fs = require('node:fs');

const { Client, policies, types } = require('cassandra-driver');

const { PropertyMap } = require('./values');

const CONTACT_POINTS = process.env.TEST_CONTACT_POINTS.split(',');

// The driver's default policy, which also tells a caller that asks for it the routing key of a request.
class ToldRoutingKey extends policies.loadBalancing.TokenAwarePolicy {
  newQueryPlan(keyspace, options, callback) {
    const asked = options?.getRawQueryOptions?.()?.onRoutingKey;
    if (asked) {
      asked(options.getRoutingKey());
    }
    super.newQueryPlan(keyspace, options, callback);
  }
}

// TLS, with the certificates that the environment names.
function sslOptions() {
  const read = name => (process.env[name] ? fs.readFileSync(process.env[name]) : undefined);
  const ca = read('TEST_TLS_AUTHORITY');
  return ca && { ca, cert: read('TEST_TLS_CERTIFICATE'), key: read('TEST_TLS_PRIVATE_KEY'), rejectUnauthorized: true };
}

async function connect(Policy = ToldRoutingKey) {
  const version = Number(process.env.TEST_PROTOCOL_VERSION);
  const compression = process.env.TEST_COMPRESSION ?? 'none';
  if (compression !== 'none') {
    throw new Error('the driver has no compression');
  }
  const username = process.env.TEST_USERNAME;
  const client = new Client({
    contactPoints: CONTACT_POINTS.slice(0, 1),
    localDataCenter: 'datacenter1',
    protocolOptions: { maxVersion: version },
    credentials: username && { username, password: process.env.TEST_PASSWORD },
    sslOptions: sslOptions(),
    policies: {
      loadBalancing: new Policy(new policies.loadBalancing.DCAwareRoundRobinPolicy('datacenter1')),
    },
    queryOptions: { consistency: types.consistencies.quorum },
    socketOptions: { readTimeout: 60_000, connectTimeout: 30_000 },
    encoding: { map: PropertyMap },
  });
  await client.connect();
  const spoken = client.getState().getConnectedHosts().length && client.controlConnection.protocolVersion;
  if (spoken !== version) {
    throw new Error(`protocol version ${spoken} instead of ${version}`);
  }
  return client;
}

module.exports = { CONTACT_POINTS, connect };
