// Uses the studio as people do, in a real browser: node browser.mjs ADDRESS CHROMIUM [NAME...]
// It prints a line of JSON for each test, {"name", "ms", "error"}. The server is empty at the beginning, and tests build on each other.
import { readFile } from 'node:fs/promises'
import { createRequire } from 'node:module'

const { chromium } = createRequire(process.cwd() + '/')('playwright-core')
const [address, executablePath, ...wanted] = process.argv.slice(2)
const browser = await chromium.launch({
  executablePath,
  args: ['--disable-gpu', '--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync'],
})
const context = await browser.newContext({ viewport: { width: 1280, height: 800 }, acceptDownloads: true })
context.setDefaultTimeout(15_000)
const page = await context.newPage()

const faults = []
page.on('pageerror', (e) => faults.push(e.message))
page.on('request', (r) => /^(data|blob):/.test(r.url()) || r.url().startsWith(address) || faults.push('asks another host: ' + r.url()))
page.on('console', (m) => m.type() === 'error' && !/status of 4\d\d/.test(m.text()) && faults.push(m.text()))

const run = page.getByRole('button', { name: 'Run', exact: true })
const grid = page.getByRole('grid', { name: 'Result' })

async function write(sql) {
  await page.getByRole('textbox', { name: /^SQL/ }).focus()
  await page.keyboard.press('Control+a')
  await page.keyboard.insertText(sql)
  await page.keyboard.press('Control+End') // a moved cursor keeps the list of completions from opening over the next click
}

async function answer(sql) {
  await write(sql)
  await page.keyboard.press('Control+Enter')
}

function same(got, want) {
  if (JSON.stringify(got) !== JSON.stringify(want)) throw new Error(`got ${JSON.stringify(got)}, want ${JSON.stringify(want)}`)
}

async function download(kind) {
  await page.getByRole('button', { name: 'Export' }).click()
  const [file] = await Promise.all([page.waitForEvent('download'), page.getByRole('menuitem', { name: kind }).click()])
  return readFile(await file.path())
}

/** sql runs a text beside the page, and returns the values of its last result. */
async function sql(text) {
  const sent = await fetch(address + '/v1/query', { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify({ sql: text, no_history: true }) })
  const body = await sent.json()
  if (!sent.ok) throw new Error(body.detail)
  return body.results.at(-1).rows?.flatMap(Object.values)
}

const button = (name) => page.getByRole('button', { name, exact: true })
const shot = (name) => process.env.SCREENSHOTS && page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png` })

async function signIn(user) {
  await page.getByLabel('User').fill(user)
  await page.getByLabel('Password').fill('secret')
  await button('Sign in').click()
  await run.waitFor()
}

const tests = {
  async 'a file becomes a table, once its dates are clear'() {
    await page.goto(address + '/')
    await page.locator('input[type=file]').setInputFiles({ name: 'Sales.csv', mimeType: 'text/csv', buffer: Buffer.from('id;sold\n1;03/04/2024\n') })
    await page.getByRole('alert').getByText('2024-04-03 or as 2024-03-04').waitFor()
    await page.getByLabel('Dates').selectOption('dmy')
    await page.getByRole('grid', { name: 'The first rows' }).getByText('2024-04-03').waitFor()
    await page.getByRole('button', { name: 'Create the table' }).click()
    await page.waitForURL('**/relations/public/sales')
    const drop = { method: 'POST', headers: { 'content-type': 'application/json' }, body: '{"sql": "DROP TABLE sales", "no_history": true}' }
    same((await fetch(address + '/v1/query', drop)).status, 200)
  },

  async 'a stranger makes a stream, a view and a chart'() {
    await page.goto(address + '/')
    await page.getByRole('button', { name: 'Start the flights' }).click()
    await page.getByRole('grid', { name: 'Records of flights' }).getByText('ATL').first().waitFor()
    await page.getByRole('button', { name: 'Create a live view' }).click()
    await run.click()
    await grid.getByRole('gridcell').first().waitFor()
    await page.getByRole('button', { name: 'Chart' }).click()
    await page.locator('.bars li').nth(5).waitFor()
    await page.getByRole('button', { name: 'Chart' }).click()
  },

  async 'an error stands under its place and can be mended'() {
    await answer('SELECT destination,\n  orgin FROM flights LIMIT 3')
    same(await page.locator('.cm-wrong').textContent(), 'orgin')
    await page.getByRole('alert').getByText('column "orgin" does not exist').waitFor()
    await page.getByRole('button', { name: 'Use origin' }).click()
    await run.click()
    await grid.getByRole('columnheader', { name: 'origin' }).waitFor()
    same(await page.locator('.cm-wrong').count(), 0)
  },

  async 'NULL, an empty text and a formula stay apart'() {
    await answer(`SELECT NULL AS nothing, '' AS empty, '=1+1' AS formula, -5 AS minus, 9007199254740993 AS big, '<b>x</b>' AS markup`)
    const cells = grid.getByRole('gridcell')
    await grid.getByText('<b>x</b>').waitFor()
    same((await cells.allTextContents()).map((t) => t.trim()), ['null', '', '=1+1', '−5', '9,007,199,254,740,993', '<b>x</b>'])
    same(String(await download('CSV')), `nothing,empty,formula,minus,big,markup\r\n,"",'=1+1,-5,9007199254740993,<b>x</b>\r\n`)
    same(JSON.parse(String(await download('JSON')))[0].big, '9007199254740993')
    same(String((await download('Parquet')).subarray(0, 4)), 'PAR1')
  },

  async 'a live result has a produced record within a second'() {
    await answer('CREATE TABLE clicks (page text, ms int) WITH (append_only); SELECT count(*) AS clicks, sum(ms) AS ms FROM clicks')
    await grid.getByText('null').waitFor()
    await answer('SELECT count(*) AS clicks, sum(ms) AS ms FROM clicks')
    await page.getByRole('button', { name: 'Keep live' }).click()
    await page.getByRole('button', { name: 'Live', exact: true }).waitFor()
    const began = Date.now()
    const sent = await fetch(address + '/v1/append', {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ records: [{ topic: 'clicks', value: { page: '/', ms: 4321 } }] }),
    })
    same(sent.status, 200)
    await grid.getByText('4,321').waitFor()
    const took = Date.now() - began
    if (took > 1000 * (Number(process.env.SLOWER) || 1)) throw new Error(`it took ${took} ms`)
    same(await page.getByText('polled').count(), 0)
    await shot('live')
    await page.keyboard.press('Escape')
  },

  async '600,000 rows scroll'() {
    await answer('SELECT n, n * 2 AS twice FROM generate_series(1, 600000) AS n')
    await page.getByText('600,000 rows in').waitFor({ timeout: 60_000 })
    await grid.focus()
    await page.keyboard.press('Control+End')
    await grid.getByText('1,200,000').waitFor()
    same(await grid.getByRole('row').count() < 60, true)
  },

  async 'a rejected record tells why'() {
    await fetch(process.env.PRODUCER + '/clicks', { method: 'POST', body: JSON.stringify({ page: '/', ms: 'many' }) })
    await page.goto(address + '/relations/public/clicks/rejected')
    await page.locator('pre').getByText('many').waitFor()
    await page.getByRole('button', { name: 'Correct and retry' }).click()
    await page.getByRole('textbox', { name: 'Value' }).fill('{"page": "/", "ms": 7}')
    await page.getByRole('button', { name: 'Write it' }).click()
    await page.getByText('Written at offset').waitFor()
    await page.getByRole('button', { name: 'Close' }).click()
  },

  async 'a table is proposed for a topic'() {
    await page.goto(address)
    await answer('CREATE TABLE visits (page text, ms int) WITH (append_only, keep_topic); INSERT INTO visits VALUES (\'/\', 5); SELECT 4241')
    await grid.getByText('4,241').waitFor()
    await answer('DROP TABLE visits; SELECT 4242')
    await grid.getByText('4,242').waitFor()
    await page.goto(address + '/relations/public/visits/declare')
    await page.locator('pre').getByText('ms bigint').waitFor()
    await page.getByRole('button', { name: 'Open in the editor' }).click()
    await page.getByText('keep_topic').first().waitFor()
  },

  async 'the pipeline leads from streams to views'() {
    await page.getByRole('link', { name: 'Pipeline' }).click()
    await page.locator('.graph').getByRole('link', { name: 'flights_by_origin' }).click()
    await page.getByRole('heading', { name: 'flights_by_origin' }).waitFor()
  },

  async 'everything is found with the keyboard'() {
    await page.keyboard.press('/')
    await page.keyboard.type('clicks')
    await page.keyboard.press('ArrowDown')
    await page.keyboard.press('Enter')
    await page.getByRole('heading', { name: 'clicks' }).waitFor()
    await page.keyboard.press('?')
    await page.getByRole('dialog', { name: 'Keys' }).waitFor()
    await page.keyboard.press('Escape')
  },

  async 'a file is imported with a type and a key'() {
    await page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name: 'Import' }).click()
    await page.locator('input[type=file]').setInputFiles({ name: 'towns.csv', mimeType: 'text/csv', buffer: Buffer.from("zip,name,size\n75001,Paris,2.5\n53111,Bonn,0.5\n11111,O'Hara,1\nTotal,,4\n") })
    await page.getByText('Line 5 is left out, as a total').waitFor()
    await page.getByLabel('Type of size').fill('double precision')
    await page.getByLabel('zip is in the key').check()
    await page.getByRole('columnheader', { name: 'double precision' }).waitFor()
    await shot('import')
    await button('Create the table').click()
    await page.getByRole('tab', { name: 'Definition' }).click()
    await page.locator('pre').getByText('size double precision,\n  CONSTRAINT towns_pkey PRIMARY KEY (zip)').waitFor()
    await shot('definition')
    await button('Create a live view').click()
    await run.click()
    await page.getByText('towns_by_name was created').waitFor()
  },

  async 'rows are sorted, filtered and edited'() {
    await page.goto(address + '/relations/public/towns')
    const first = grid.getByRole('row').nth(1)
    await grid.getByRole('button', { name: 'size' }).click()
    await first.getByText('Bonn').waitFor()
    await grid.getByRole('button', { name: 'size' }).click()
    await first.getByText('Paris').waitFor()
    await page.getByLabel('Column', { exact: true }).selectOption('name')
    await page.getByLabel('Value', { exact: true }).fill("o'h")
    await button('Filter').click()
    await first.getByText("O'Hara").dblclick()
    await page.getByLabel(/^size/).fill('7')
    await shot('edit')
    await sql('UPDATE towns SET size = 3 WHERE zip = 11111')
    await button('Save').click()
    await page.getByText('has been changed or deleted meanwhile').waitFor()
    await sql('UPDATE towns SET size = 1 WHERE zip = 11111')
    await button('NULL for name').click()
    await button('Save').click()
    await page.getByText('No rows match').waitFor()
    await button('Add a row').click()
    await page.getByLabel(/^zip/).fill('9007199254740993')
    await page.getByLabel(/^name/).fill("o'hare")
    await button('Save').click()
    await first.getByText("o'hare").dblclick()
    same(await sql('SELECT count(*)::int FROM towns'), [4])
    page.once('dialog', (d) => d.accept())
    await button('Delete').click()
    await page.getByText('No rows match').waitFor()
    same(await sql('SELECT name, size FROM towns ORDER BY zip'), [null, 7, 'Bonn', 0.5, 'Paris', 2.5])
  },

  async 'a topic is searched'() {
    await page.getByRole('tab', { name: 'Records' }).click()
    await page.getByRole('grid').getByText('Paris').waitFor()
    await page.getByLabel('Key or value contains').fill('Bonn')
    await button('Go').click()
    await page.getByRole('grid').getByText('Paris').waitFor({ state: 'detached' })
    same(await page.getByRole('grid').getByRole('row').count(), 2)
  },

  async 'only Run changes data, and once'() {
    await sql('CREATE TABLE once (n int); INSERT INTO once VALUES (0)')
    await page.goto(address)
    await write('DELETE FROM once; DELETE FROM once')
    await page.keyboard.press('Control+a')
    await button('Explain').click()
    await page.locator('.plan').waitFor()
    await write('EXPLAIN ANALYZE DELETE FROM once')
    await button('Explain').click()
    await page.getByRole('alert').getByText('read-only').waitFor()
    await answer('WITH u AS (UPDATE once SET n = n + 1 RETURNING n) SELECT * FROM u')
    await button('Keep live').click()
    await page.getByRole('alert').getByText('read-only').waitFor()
    await page.getByRole('button', { name: /now/ }).click()
    await page.locator('#past-slider').fill('-0.25')
    await page.getByRole('navigation', { name: 'Database' }).getByRole('link', { name: /^clicks/ }).first().click()
    await page.getByRole('button', { name: 'Produce a record', disabled: true }).waitFor()
    await page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name: 'Query' }).click()
    await Promise.all([page.waitForResponse((r) => r.url().endsWith('/v1/query') && r.status() === 400), button('Back to now').click()])
    same(await sql('TABLE once'), [1])
  },

  async 'exports keep names and numbers'() {
    await answer(`SELECT 1; SELECT '{"p": 1.50}'::jsonb AS "=2+3", md5(n::text) FROM generate_series(1, 5000) n`)
    await page.getByText('5,001 rows in').waitFor()
    same(String(await download('CSV')).slice(0, 10), "'=2+3,md5\r")
    same(String(await download('JSON')).slice(0, 21), '[\n{"=2+3":{"p":1.50},')
    const back = await fetch(address + '/v1/import?table=back&dry_run=true', { method: 'POST', body: await download('Parquet') })
    same((await back.json()).rows, 5000)
  },

  async 'a chart has a line for each host, and gaps'() {
    await answer(`SELECT date '2024-01-01' + n AS day, host, nullif(n, 0) * length(host) AS cpu FROM generate_series(0, 9) n, unnest('{a,bb}'::text[]) host`)
    await page.getByText('20 rows in').waitFor()
    await button('Chart').click()
    await page.locator('.u-legend').getByText('bb').waitFor()
    await page.locator('.u-over').hover()
    await page.locator('.u-legend .u-value').nth(2).getByText(/^(8|10)$/).waitFor()
    await shot('chart')
    await button('Chart').click()
  },

  async 'both themes can be read, on a phone too'() {
    await page.setViewportSize({ width: 360, height: 740 })
    for (const colorScheme of ['dark', 'light']) {
      await page.emulateMedia({ colorScheme })
      for (const path of ['/', '/streams', '/import', '/pipeline', '/diagram', '/backups', '/health']) {
        await page.goto(address + path)
        await page.locator('main').waitFor()
        const { ratio, wide } = await page.evaluate(look)
        if (ratio < 7) throw new Error(`${path}: text has a contrast of ${ratio} in ${colorScheme}`)
        if (wide > 0) throw new Error(`${path} is ${wide} px wider than a phone`)
      }
    }
  },

  async 'tabs end with their user, on a phone too'() {
    await sql(`CREATE USER ann PASSWORD 'secret'; CREATE USER bob PASSWORD 'secret'; ALTER ROLE miracledb PASSWORD 'secret'`)
    const stored = () => page.evaluate(() => localStorage.getItem('miracledb.tabs') ?? '')
    const keep = async (text) => (await write(text), page.waitForFunction((t) => localStorage.getItem('miracledb.tabs')?.includes(t), text))
    await page.goto(address)
    await signIn('ann')
    same(await stored(), '')
    await keep('SELECT 4711')
    await page.reload()
    await page.getByText('SELECT 4711').waitFor()
    await context.clearCookies() // her session ends without a sign-out
    await page.reload()
    await signIn('bob')
    same([await stored(), await page.getByText('4711').count()], ['', 0])
    await keep('SELECT 4712')
    const box = await button('Sign out').boundingBox()
    same(box.x + box.width <= 360, true)
    await button('Sign out').click()
    await button('Sign in').waitFor()
    same(await stored(), '')
  },
}

// Runs in the page: the contrast of its text, and how far it reaches beyond the edge.
function look() {
  const light = (c) => {
    const [r, g, b] = c.match(/[\d.]+/g).map((v) => (v /= 255) && (v <= 0.04045 ? v / 12.92 : ((v + 0.055) / 1.055) ** 2.4))
    return 0.2126 * r + 0.7152 * g + 0.0722 * b + 0.05
  }
  const style = getComputedStyle(document.body)
  const [a, b] = [light(style.color), light(style.backgroundColor)]
  return { ratio: Math.max(a, b) / Math.min(a, b), wide: document.documentElement.scrollWidth - innerWidth }
}

for (const [name, test] of Object.entries(tests)) {
  if (wanted.length && !wanted.some((w) => name.includes(w))) continue
  const began = Date.now()
  let error
  try {
    await test()
    if (faults.length) error = faults.splice(0).join('\n')
  } catch (err) {
    error = [err.message, ...faults.splice(0)].join('\n')
    if (process.env.SCREENSHOT) await page.screenshot({ path: process.env.SCREENSHOT })
  }
  console.log(JSON.stringify({ name, ms: Date.now() - began, error }))
}
await browser.close()
