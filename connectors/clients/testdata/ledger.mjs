// Uses the installed client as an event store, and under faults: node ledger.mjs TOKEN URL. A request with "lose" in its body loses its first answer.
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from '@miracledb/client'

const [token, url] = process.argv.slice(2)
let sockets = 0
globalThis.WebSocket = class extends WebSocket {
  constructor(...args) {
    super(...args)
    sockets++
  }
}
const until = async (holds) => {
  for (const began = Date.now(); !holds(); await sleep(10)) assert.ok(Date.now() - began < 30_000, String(holds))
}
const db = new Client({ url, token })
await db.query("CREATE TABLE js (account text, id text, amount int) WITH (append_only, key = 'account', event_id = 'id')")

const severities = []
const warned = new Client({ url, token, onNotice: ({ severity }) => severities.push(severity) })
await warned.query('DROP TABLE IF EXISTS absent')
await assert.rejects(warned.query("DO $$BEGIN RAISE WARNING 'look'; RAISE 'stop'; END$$"), { code: 'P0001' })
assert.deepEqual(severities, ['NOTICE', 'WARNING'])

async function deposit(account, id, amount) {
  for (;;) {
    const [{ revision }] = await db.query('SELECT coalesce(max(_revision), 0) AS revision FROM js WHERE account = $1', [account])
    try {
      return await db.append([{ topic: 'js', key: account, value: { id, amount }, expected_revision: revision }])
    } catch (error) {
      if (!(error.currentRevision > revision)) throw error
    }
  }
}
await Promise.all([1, 2, 3, 4].map((n) => deposit('a', `d${n}`, n)))
await assert.rejects(db.append([{ topic: 'js', key: 'a', value: {}, expected_revision: 0 }]), { code: '23505', currentRevision: 4 })
await db.query("INSERT INTO js VALUES ('a', 'x', 5), ('a', 'y', 6)")

const query = 'SELECT _revision::int AS revision FROM js WHERE account = $1'
const seen = []
let after
for await (const { row, checkpoint } of db.follow(query, ['a'])) {
  after = checkpoint
  if (seen.push(row.revision) === 5) break
}
for await (const { row } of db.follow(query, ['a'], { after })) {
  if (seen.push(row.revision) === 7) break
  await db.query("ALTER TABLE js ADD note text; INSERT INTO js VALUES ('a', NULL, 7, 'lose')")
}
assert.deepEqual(seen, [1, 2, 3, 4, 5, 6, 7])
assert.deepEqual(await db.query('SELECT count(*)::int FROM js'), [{ count: 7 }])
await assert.rejects(db.follow('SELECT nope FROM js').next(), { code: '42703' })
assert.equal((await db.follow(query, ['nobody'], { signal: AbortSignal.timeout(200) }).next()).done, true)

let state
for (let least = 1; least <= 3; least++) {
  const stop = db.subscribe('SELECT count(*)::int FROM js WHERE amount >= $1', [least], (next) => (state = next))
  await until(() => state?.rows[0]?.count === 8 - least)
  stop()
}
assert.equal(sockets, 1)

await db.query('CREATE TABLE js_divisors AS SELECT 1 AS n; CREATE MATERIALIZED VIEW js_shares AS SELECT 6 / n AS share FROM js_divisors')
db.subscribe('TABLE js_shares', [], (next) => (state = next))
await until(() => state.rows[0]?.share === 6)
await db.query('UPDATE js_divisors SET n = 0')
await until(() => state.error?.code === '55000')
await db.query('UPDATE js_divisors SET n = 2')
await until(() => state.status === 'live' && state.rows[0]?.share === 3)
db.close()

const renewed = Date.now() + 1000
const late = new Client({ url, token: () => (Date.now() < renewed ? 'expired' : token) })
late.subscribe('SELECT 1 AS n', [], (next) => (state = next))
assert.equal((await late.follow(query, ['a']).next()).value.row.revision, 1)
await until(() => state.rows[0]?.n === 1)
late.close()
