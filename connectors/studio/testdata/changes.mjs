// Visits the demo's chart and the CDC page: node changes.mjs CHROMIUM ADDRESS SOURCE DEMO_SQL
// SOURCE is the connection string of a PostgreSQL server with the publication "shop". An error ends the script with status 1.
import assert from 'node:assert/strict'
import { execFileSync } from 'node:child_process'
import { createRequire } from 'node:module'

const { chromium } = createRequire(process.cwd() + '/')('playwright-core')
const [executablePath, address, source, demo] = process.argv.slice(2)
const browser = await chromium.launch({
  executablePath,
  args: ['--disable-gpu', '--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync'],
})
const page = await browser.newPage({ viewport: { width: 1280, height: 720 } })
page.setDefaultTimeout(120_000)
const faults = []
page.on('pageerror', (e) => faults.push(e.message))
const shot = (name) => process.env.SCREENSHOTS && page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png` })

async function sql(text) {
  const sent = await fetch(address + '/v1/query', { method: 'POST', headers: { 'content-type': 'application/json' }, body: JSON.stringify({ sql: text, no_history: true }) })
  assert.ok(sent.ok, await sent.text())
}

const fly = (origin) => sql(`INSERT INTO flights (origin, delay, reported) SELECT '${origin}', i, now() - i * interval '2 seconds' FROM generate_series(0, 3) i`)

try {
  await sql(demo)
  await page.goto(address + '/')
  await page.getByRole('tab', { name: 'hub_delays', selected: true }).waitFor()
  await page.getByRole('button', { name: 'Live' }).waitFor()
  await fly('ATL')
  await fly('ORD')
  await page.locator('.u-legend').getByText('Chicago').waitFor()
  await fly('LAX')
  await page.locator('.u-legend').getByText('Los Angeles').waitFor()
  await page.getByRole('tab', { name: 'delay_by_origin' }).click()
  await page.getByRole('grid', { name: 'Result' }).getByText('LAX').waitFor()

  await page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name: 'CDC' }).click()
  await page.getByText('copies the tables of a PostgreSQL server').waitFor()
  await sql(`CREATE SUBSCRIPTION shop CONNECTION '${source}' PUBLICATION shop`)
  const subscription = page.getByRole('article', { name: 'Subscription shop' })
  await subscription.getByRole('row').filter({ hasText: /^orders\s*ready\s*3/ }).waitFor()
  await subscription.getByRole('heading', { name: /^shop streaming/ }).waitFor()
  await subscription.getByRole('link', { name: '<b>items' }).waitFor()
  await sql(`CREATE PUBLICATION outgoing FOR TABLE orders WITH (topic = 'out.{table}')`)
  await page.getByRole('article', { name: 'Publication outgoing' }).filter({ hasText: /streaming.*orders.*out\.\{table\}\s*Changes\s*3/s }).waitFor()

  // A row that the replica never received.
  const atSource = (text) => execFileSync('psql', [source, '-qc', text])
  atSource('ALTER PUBLICATION shop DROP TABLE orders; INSERT INTO orders VALUES (4); ALTER PUBLICATION shop ADD TABLE orders')
  atSource('DELETE FROM orders WHERE id = 4')
  await subscription.getByRole('row').filter({ hasText: /^orders\s*may differ from the source/ }).waitFor()
  await page.reload()
  await subscription.waitFor()
  await shot('cdc')
  await page.setViewportSize({ width: 360, height: 740 })
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360)
  assert.deepEqual(faults, [])
} finally {
  await browser.close()
}
