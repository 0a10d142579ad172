'use strict';
// The snippet of docs/manual/clients/nodejs.md; tests/clients/request_ids.rs runs it.

const { connect } = require('./session');

async function main() {
  const client = await connect();
  await client.execute('USE ks');

  const update = "UPDATE views SET total = total + 1 WHERE page = '/home'";
  const customPayload = { 'starling-request-id': require('node:crypto').randomBytes(16) };
  await client.execute(update, [], { customPayload, isIdempotent: true });
  await client.execute(update, [], { customPayload, isIdempotent: true }); // a retry: the total stays 1

  await client.shutdown();
}

main().catch(error => {
  console.error(error);
  process.exit(1);
});
