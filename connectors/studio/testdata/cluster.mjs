// Watches a cluster lose its leader and then the node that serves the page: node cluster.mjs CHROMIUM SINGLE FOLLOWER FOLLOWER_PID LEADER_PID
// SINGLE and FOLLOWER are the URLs of a single node and of a follower. Member 1 leads. An error ends the script with status 1.
import assert from 'node:assert/strict'
import { createRequire } from 'node:module'

const { chromium } = createRequire(process.cwd() + '/')('playwright-core')
const [executablePath, single, follower, followerPid, leaderPid] = process.argv.slice(2)
const browser = await chromium.launch({
  executablePath,
  args: ['--disable-gpu', '--disable-quic', '--disable-background-networking', '--disable-component-update', '--disable-sync'],
})
const page = await browser.newPage({ viewport: { width: 1280, height: 500 } })
page.setDefaultTimeout(120_000)
const faults = []
page.on('pageerror', (e) => faults.push(e.message))
const entry = page.getByRole('navigation', { name: 'Pages' }).getByRole('link', { name: 'Cluster' })
const rows = page.getByRole('table', { name: 'Members' }).getByRole('row')
const shot = (name) => process.env.SCREENSHOTS && page.screenshot({ path: `${process.env.SCREENSHOTS}/${name}.png` })

try {
  await page.goto(single + '/cluster')
  await page.getByText('this server is not a member of a cluster').waitFor()
  assert.equal(await entry.count(), 0)

  await page.goto(follower + '/')
  await entry.click()
  await page.getByRole('heading', { name: /^Member 1 leads in term \d+$/ }).waitFor()
  await rows.filter({ hasText: /^1\s+leader\s*up\s*(none|[\d.]+ m?s)/ }).waitFor()
  await rows.filter({ hasText: /\(this node\)\s*follower\s*up\s*(none|[\d.]+ m?s)/ }).waitFor()
  assert.equal(await rows.count(), 4)
  await shot('healthy')

  process.kill(Number(leaderPid), 'SIGKILL')
  await page.getByRole('heading', { name: /^Member [23] leads/ }).waitFor()
  await rows.filter({ hasText: /^1\s+follower\s*down\s*unknown/ }).waitFor()
  await page.getByRole('alert').getByText('member 1 is not reachable').waitFor()
  await shot('failover')

  // The page says that it is outdated, and leads to the survivor.
  const survivor = rows.filter({ hasText: /^[23]/, hasNotText: 'this node' }).getByRole('link')
  process.kill(Number(followerPid), 'SIGKILL')
  await page.getByRole('alert').getByText('which serves this page, does not answer').waitFor()
  await shot('outdated')
  await survivor.click()
  await page.getByRole('heading', { name: /^No leader/ }).waitFor()
  await page.setViewportSize({ width: 360, height: 740 })
  assert.equal(await page.evaluate(() => document.documentElement.scrollWidth), 360)
  await shot('phone')
  assert.deepEqual(faults, [])
} finally {
  await browser.close()
}
