// Two users of the example page, through a restart of the server: node example.mjs URL
import assert from 'node:assert/strict'
import { interrupt, launch } from './steps.mjs'

const browser = await launch()
const click = (page, name) => page.getByRole('button', { name }).first().click()
const shot = (page, name) => process.env.SCREENSHOTS && page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png` })

async function signIn(page, user) {
  await page.getByLabel('User').fill(user)
  await page.getByLabel('Password').fill(user + '-example')
  await shot(page, 'sign-in')
  await click(page, 'Sign in')
}

async function visit(user) {
  const context = await browser.newContext({ viewport: { width: 720, height: 420 } })
  context.setDefaultTimeout(120_000)
  const page = await context.newPage()
  page.on('pageerror', assert.ifError)
  await page.goto(process.argv[2])
  await signIn(page, user)
  return page
}

async function shows(page, total, ...products) {
  await page.getByRole('status').getByText('live').waitFor()
  await page.locator('tfoot').getByText(total).waitFor()
  assert.deepEqual(await page.locator('tbody td:nth-child(2)').allTextContents(), products)
}

try {
  const [ann, bob] = [await visit('ann'), await visit('bob')]
  await click(ann, 'Order Coffee')
  await click(bob, 'Order Tea')
  await shows(ann, '3.20', 'Coffee')
  await shows(bob, '2.50', 'Tea')
  await interrupt()
  await click(ann, 'Order Cake')
  await shows(ann, '7.30', 'Cake', 'Coffee')
  await shot(ann, 'orders')
  await click(bob, 'Cancel')
  await shows(bob, '0.00')
  const tab = await ann.context().newPage()
  await tab.goto(process.argv[2])
  await shows(tab, '7.30', 'Cake', 'Coffee')
  await click(ann, 'Sign out')
  await tab.getByRole('status').getByText('session').waitFor()
  assert.equal(await tab.locator('tbody tr').count(), 0)
  await signIn(ann, 'bob')
  await shows(ann, '0.00')
} finally {
  await browser.close()
}
