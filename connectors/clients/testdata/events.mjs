// Follows a relation and a query with EventSource on a member that is without a leader for a while: node events.mjs URL
import assert from 'node:assert/strict'
import { interrupt, launch } from './steps.mjs'

const browser = await launch()
try {
  const page = await browser.newPage()
  page.setDefaultTimeout(120_000)
  await page.goto(process.argv[2] + '/healthz')
  await page.evaluate(() => {
    window.sources = ['relation=t', 'query=SELECT max(n) AS n FROM t'].map((subject) => {
      const source = Object.assign(new EventSource('/v1/subscribe?snapshot=true&' + subject), { errors: 0 })
      source.onmessage = ({ data }) => (source.n = JSON.parse(data).after?.n ?? source.n)
      source.onerror = () => source.errors++
      return source
    })
  })
  await page.waitForFunction(() => sources.every((s) => s.n === 1))
  console.log('subscribed')
  await page.waitForFunction(() => sources.every((s) => s.errors >= 2)) // the stream has ended, and a reconnection was refused
  assert.ok(await page.evaluate(() => sources.every((s) => s.readyState !== EventSource.CLOSED)), 'the browser has given up')
  await interrupt()
  await page.waitForFunction(() => sources.every((s) => s.n === 2))
} finally {
  await browser.close()
}
