// Uses the studio under a proxy's sub-path: node studio.mjs MODULES CHROMIUM ADDRESS. SCREENSHOT names a file for the last page.
import { createRequire } from 'node:module'

const [modules, executablePath, address] = process.argv.slice(2)
const { chromium } = createRequire(modules + '/')('playwright-core')
const browser = await chromium.launch({
  executablePath,
  args: ['--disable-gpu', '--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync'],
})
const page = await (await browser.newContext({ ignoreHTTPSErrors: true })).newPage()
page.setDefaultTimeout(60_000)
const faults = []
page.on('pageerror', (e) => faults.push(e.message))
page.on('request', (r) => /^(data|blob):/.test(r.url()) || r.url().startsWith(address) || faults.push('asks for ' + r.url()))
page.on('response', (r) => r.status() === 404 && faults.push('not found: ' + r.url()))

async function checkLinks() {
  const links = await page.locator('a[href]').evaluateAll((all) => all.map((a) => new URL(a.getAttribute('href'), location.href).href))
  faults.push(...links.filter((link) => !link.startsWith(address)).map((link) => 'links to ' + link))
}

try {
  await page.goto(address)
  await page.getByLabel('User').fill('app')
  await page.getByLabel('Password').fill('pw')
  await page.getByRole('button', { name: 'Sign in' }).click()
  await page.getByRole('textbox', { name: /^SQL/ }).click()
  await page.keyboard.press('Control+a')
  await page.keyboard.insertText("SELECT 'I am ' || current_user")
  await page.keyboard.press('Control+Enter')
  await page.getByRole('grid', { name: 'Result' }).getByText('I am app').waitFor()
  await page.getByRole('link', { name: /a\/b/ }).first().click()
  await page.waitForURL(address + '/relations/public/a%2Fb')
  await page.reload()
  await page.getByRole('heading', { name: 'a/b' }).waitFor()
  await checkLinks()
  for (const [path, text] of [['pipeline', 'events'], ['streams', 'events'], ['api', '/v1/query'], ['health', 'the certificate of --tls-cert']]) {
    await page.goto(`${address}/${path}`)
    await page.getByRole('main').getByText(text).filter({ visible: true }).first().waitFor()
    await checkLinks()
  }
  console.log(faults.length ? faults.join('\n') : 'the studio works')
} finally {
  if (process.env.SCREENSHOT) await page.screenshot({ path: process.env.SCREENSHOT })
  await browser.close()
}
