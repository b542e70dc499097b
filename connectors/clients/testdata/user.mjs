// Uses the installed client: node user.mjs TOKEN URL...
import assert from 'node:assert/strict'
import { setTimeout as sleep } from 'node:timers/promises'
import { Client } from '@miracledb/client'
import { interrupt } from './steps.mjs'

const [token, ...url] = process.argv.slice(2)
const db = new Client({ url, token: async () => token })
let top, sum
const shown = () => `${top?.rows.map((r) => r.n)} ${sum?.rows[0]?.sum}`
const states = [' null', '10,9 19', '11,10 30', '12,11 42']
const check = () => top && sum && queueMicrotask(() => assert.ok(states.includes(shown()), `half a transaction: ${shown()}`))
const until = async (state) => {
  while (shown() !== state || top.status !== 'live') await sleep(10)
}
db.subscribe('SELECT n FROM js WHERE n > $1 ORDER BY n DESC LIMIT 2', [0n], (state) => check((top = state)))
db.subscribe('SELECT sum(n) FROM js', [], (state) => check((sum = state)))
await until(states[0])
await db.append([9, 10].map((n) => ({ topic: 'js', value: { n } })))
await until(states[1])
await interrupt()
assert.deepEqual(await db.query('INSERT INTO js VALUES ($1) RETURNING n', [11]), [{ n: 11 }])
await until(states[2])
await db.query('ALTER TABLE js ADD m int')
await db.query('INSERT INTO js VALUES (12)')
await until(states[3])

const failure = (client, sql) => new Promise((done) => client.subscribe(sql, [], ({ status, error }) => status === 'failed' && done(error.code)))
await assert.rejects(db.query('SELECT nope'), { code: '42703' })
assert.equal(await failure(db, 'SELECT 1 / (n - 9) FROM js'), '22012')
assert.equal(await failure(new Client({ url, token: 'wrong' }), 'SELECT 1'), '28P01')
assert.equal(await failure(db, 'SELECT 1' + ' '.repeat(300_000)), '54000')
assert.equal(top.status, 'live')
assert.equal(await failure(new Client({ url, token: () => undefined }), 'SELECT 1'), '28000')
assert.deepEqual(await db.query('SELECT length($1::bytea), $2::float8::text AS f', [Buffer.from('ab'), NaN]), [{ length: 2, f: 'NaN' }])
const close = "SELECT DISTINCT to_jsonb(9007199254740983 + n) FROM js WHERE n < 11"
assert.equal(await new Promise((done) => db.subscribe(close, [], ({ rows }) => done(rows.length))), 2)
db.close()
