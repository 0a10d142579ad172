'use strict';
// The load of tests/clients/stops.rs, which describes the variables and the output.

const fs = require('node:fs');
const { setTimeout: sleep } = require('node:timers/promises');

const { policies } = require('cassandra-driver');

const { CONTACT_POINTS, connect } = require('./session');

const WRITERS = 8;
const FIRST_KEY = Number(process.env.TEST_FIRST_KEY);
const PAUSE_MS = Number(process.env.TEST_PAUSE_MS);
const IS_PREPARED = process.argv[2] !== 'unprepared';

class LastNodeFirst extends policies.loadBalancing.TokenAwarePolicy {
  newQueryPlan(keyspace, options, callback) {
    const isLast = host => Number(host.address.startsWith(`${CONTACT_POINTS.at(-1)}:`));
    super.newQueryPlan(keyspace, options, (error, plan) => {
      const hosts = Array.from({ [Symbol.iterator]: () => plan });
      callback(error, hosts.sort((one, other) => isLast(other) - isLast(one)).values());
    });
  }
}

async function main() {
  const client = await connect(LastNodeFirst);
  let sent = 0;
  let isStopped = false;

  async function write() {
    while (!isStopped) {
      const key = FIRST_KEY + sent++;
      const written = IS_PREPARED
        ? client.execute('UPDATE ks.lists SET l = l + [1] WHERE k = ?', [key], { prepare: true })
        : client.execute(`UPDATE ks.lists SET l = l + [1] WHERE k = ${key}`);
      await written.catch(error => console.log(`failed ${key}: ${error.message}`));
      if (PAUSE_MS > 0) {
        await sleep(PAUSE_MS);
      }
    }
  }

  const writers = Array.from({ length: WRITERS }, write);
  while (!fs.existsSync(process.env.TEST_STOP)) {
    await sleep(20);
  }
  isStopped = true;
  await Promise.all(writers);
  console.log(`sent ${sent}`);
  await client.shutdown();
}

main().catch(error => {
  console.error(error);
  process.exit(1);
});
