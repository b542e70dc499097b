import { once } from 'node:events'
import { createRequire } from 'node:module'

/** Has the test kill a server, and waits until the database serves again. */
export async function interrupt() {
  console.log('interrupt')
  await once(process.stdin, 'data')
  process.stdin.destroy()
}

export function launch() {
  const { chromium } = createRequire(process.env.PLAYWRIGHT + '/')('playwright-core')
  return chromium.launch({ executablePath: process.env.CHROMIUM, args: ['--disable-gpu', '--disable-background-networking', '--disable-component-update'] })
}
