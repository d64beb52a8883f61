// Tests against the cluster of `pintle dev`. See ../../testing.md.
'use strict';

const { test } = require('node:test');
const { Etcd3 } = require('etcd3');

test('a write succeeds after the loss of the leader', async (t) => {
  const client = new Etcd3({
    hosts: (process.env.ETCDCTL_ENDPOINTS ?? '127.0.0.1:2379').split(','),
    grpcOptions: { 'grpc.max_receive_message_length': -1 },
  });
  t.after(() => client.close());
  t.assert.equal(await client.get('config/web/port').string(), '8080');

  process.kill(Number(process.env.PINTLE_LEADER_PID), 'SIGKILL');
  await t.waitFor(() => client.put('config/web/port').value('9090').exec(), { timeout: 30000 });
});
