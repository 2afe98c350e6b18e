// A service on etcd3. Arguments: plain|careful|fenced|naive URL,URL,...
const { setTimeout: sleep } = require('node:timers/promises');
const { InterceptingCall } = require('@grpc/grpc-js');
const { Etcd3 } = require('etcd3');

const [mode, endpoints] = process.argv.slice(2);
const login = /^(.*?):(.*)$/.exec(process.env.ETCDCTL_USER ?? '');
const options = { hosts: endpoints.split(','), auth: login && { username: login[1], password: login[2] } };
const KEY = `/app/web/${process.pid}`;
const BACKENDS = '/app/backend/';
const log = error => console.log(String(error));

async function follow(client) {
  const list = await client.getAll().prefix(BACKENDS).exec();
  const view = Object.fromEntries(list.kvs.map(kv => [kv.key, String(kv.value)]));
  const show = () => console.log('view', JSON.stringify(view));
  show();
  return client.watch().prefix(BACKENDS).startRevision(Number(list.header.revision) + 1).watcher()
    .on('put', kv => { view[kv.key] = String(kv.value); show(); })
    .on('delete', kv => { delete view[kv.key]; show(); })
    .on('disconnected', log)
    .on('error', log);
}

async function plain() {
  const client = new Etcd3(options);
  async function register() {
    const lease = client.lease(10);
    lease.on('lost', error => { log(error); register(); });
    await lease.put(KEY).value('up');
  }
  await register();
  await follow(client);
}

// The library has no option for this.
const requireLeader = (call, next) => new InterceptingCall(next(call), {
  start(metadata, listener, start) {
    metadata.set('hasleader', 'true');
    start(metadata, listener);
  },
});

// After any error it starts over with a new client for the next member.
async function careful() {
  process.on('unhandledRejection', log);
  for (let attempt = 0; ; attempt++) {
    const client = new Etcd3({
      ...options,
      hosts: options.hosts[attempt % options.hosts.length],
      grpcOptions: {
        'grpc.keepalive_time_ms': 6000,
        'grpc.keepalive_timeout_ms': 2000,
        'grpc.use_local_subchannel_pool': 1,
        interceptors: [requireLeader],
      },
      defaultCallOptions: call => (call.isStream ? {} : { deadline: Date.now() + 2000 }),
    });
    const lease = client.lease(10);
    const lost = new Promise(resolve => lease.on('lost', resolve));
    let watcher;
    try {
      await lease.put(KEY).value('up');
      watcher = await follow(client);
      log(await Promise.race([lost, new Promise(resolve => watcher.on('error', resolve).on('disconnected', resolve))]));
    } catch (error) {
      log(error);
    }
    lease.release();
    watcher?.cancel().catch(log);
    client.close();
    await sleep(1000);
  }
}

// The naive leader works on after its campaign has failed.
async function lead(fenced) {
  const client = new Etcd3(options);
  for (; ; await sleep(1000)) {
    const campaign = client.election('app', 10).campaign(String(process.pid)).on('error', log);
    try {
      await campaign.wait();
      const key = await campaign.getCampaignKey();
      for (; ; await sleep(1000)) {
        const value = `${process.pid} ${Date.now()}`;
        const put = client.put('/app/work').value(value);
        if (!fenced) await put;
        else if (!(await client.if(key, 'Create', '>', 0).then(put).commit()).succeeded) break;
        console.log('wrote', value);
      }
    } catch (error) {
      log(error);
    }
    await campaign.resign().catch(log);
  }
}

({ plain, careful, fenced: () => lead(true), naive: () => lead(false) })[mode]();
