'use strict';
// The driver's object mapper. It writes a model with several tables, and a batch of changes, as logged batches.

const assert = require('node:assert/strict');
const { mapping } = require('cassandra-driver');
const { connect } = require('./session');

const SCHEMA = [
  "CREATE KEYSPACE mapped WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 3}",
  'CREATE TABLE mapped.videos (id int PRIMARY KEY, author text, title text)',
  'CREATE TABLE mapped.videos_by_author (author text, id int, title text, PRIMARY KEY (author, id))',
  'CREATE TABLE mapped.users (name text PRIMARY KEY, email text)',
];

async function check(client) {
  for (const statement of SCHEMA) {
    await client.execute(statement);
  }
  await client.metadata.refreshKeyspace('mapped');
  const mapper = new mapping.Mapper(client, {
    models: {
      Video: { keyspace: 'mapped', tables: ['videos', 'videos_by_author'] },
      User: { keyspace: 'mapped', tables: ['users'] },
    },
  });
  const [videos, users] = [mapper.forModel('Video'), mapper.forModel('User')];
  const videosBy = async author => (await videos.find({ author })).toArray();
  const first = { id: 1, author: 'ada', title: 'Engines' };
  const second = { id: 2, author: 'bob', title: 'Bridges' };
  const bob = { name: 'bob', email: 'bob@example.com' };

  await videos.insert(first);
  assert.deepEqual([await videos.get({ id: 1 }), await videosBy('ada')], [first, [first]]);

  await mapper.batch([videos.batching.remove(first), videos.batching.insert(second), users.batching.insert(bob)]);
  assert.deepEqual([await videos.get({ id: 1 }), await videosBy('ada')], [null, []]);
  assert.deepEqual([await videos.get({ id: 2 }), await videosBy('bob')], [second, [second]]);

  const refused = await users.insert({ name: 'bob', email: 'other@example.com' }, { ifNotExists: true });
  assert.deepEqual([refused.wasApplied(), refused.first().email], [false, bob.email]);
  const changed = { name: 'bob', email: 'new@example.com' };
  assert.equal((await users.update(changed, { when: { email: bob.email } })).wasApplied(), true);
  assert.deepEqual(await users.get({ name: 'bob' }), changed);
}

async function main() {
  const client = await connect();
  try {
    await check(client);
    console.log('ok');
  } finally {
    await client.shutdown();
  }
}

main();
