// Uses a watch, the stream Hold and a transaction, through clients that are loaded from api/proto/clients.
const path = require('path')
const grpc = require('@grpc/grpc-js')
const loader = require('@grpc/proto-loader')

const endpoint = process.env.ENDPOINT || '127.0.0.1:2379'
const protos = path.join(__dirname, '../../../api/proto') // contains clients and coordd

function connect(file, service) {
  const definition = loader.loadSync(file, { includeDirs: [protos], defaults: true, longs: String, enums: String })
  const Client = service.split('.').reduce((found, name) => found[name], grpc.loadPackageDefinition(definition))
  return new Client(endpoint, grpc.credentials.createInsecure())
}

const kv = connect('clients/kv.proto', 'etcdserverpb.KV')
const watch = connect('clients/watch.proto', 'etcdserverpb.Watch')
const locks = connect('clients/native.proto', 'coordd.Locks')

function call(client, method, request) {
  return new Promise((resolve, reject) => client[method](request, (err, resp) => err ? reject(err) : resolve(resp)))
}

// onFailure calls f with the error that ends a stream, unless this program has cancelled it.
function onFailure(stream, f) {
  stream.on('error', err => { if (err.code !== grpc.status.CANCELLED) f(err) })
}

// lock resolves when the lock is held. It has no deadline of its own, so copy examples/node/main.js instead.
function lock(name, lost) {
  return new Promise((resolve, reject) => {
    const stream = locks.Hold({ name: Buffer.from(name), ttl: 10 })
    stream.on('data', m => {
      if (m.state === 'HOLD_HELD') resolve({ key: m.key, token: m.fencingToken, release: () => stream.cancel() })
      if (m.state === 'HOLD_LOST') lost(new Error(m.reason))
    })
    onFailure(stream, err => { reject(err); lost(err) })
  })
}

async function main() {
  const events = watch.Watch()
  onFailure(events, err => { throw err })
  const seen = new Promise(resolve => events.on('data', m => {
    for (const e of m.events) {
      console.log(e.type, e.kv.key.toString(), '=', e.kv.value.toString())
      resolve()
    }
  }))
  events.write({ createRequest: { key: Buffer.from('reports/'), rangeEnd: Buffer.from('reports0') } }) // all keys that begin with reports/
  await new Promise(resolve => events.once('data', resolve))

  const held = await lock('jobs/report', err => { console.error('lost the lock:', err.message); process.exit(1) })
  const written = await call(kv, 'Txn', {
    compare: [{ key: held.key, target: 'CREATE', result: 'EQUAL', createRevision: held.token }], // false if the lock is lost
    success: [{ requestPut: { key: Buffer.from('reports/today'), value: Buffer.from('done') } }]
  })
  console.log('written under the lock:', written.succeeded)
  await seen
  held.release()
  events.cancel()
}

main()
