// Runs bank.ts in a browser through a failover: node bank.mjs PAGE TOKEN URL...
import { interrupt, launch } from './steps.mjs'

const [address, token, ...urls] = process.argv.slice(2)
const browser = await launch()
try {
  const page = await browser.newPage()
  await page.goto(address)
  await page.addScriptTag({ path: 'bank.js' })
  await page.evaluate(async ([token, urls]) => void (window.stopBank = await bank.open(token, urls)), [token, urls])
  await interrupt()
  await page.evaluate(() => stopBank())
} finally {
  await browser.close()
}
