// Following the database: a small question tells whether anything is new, and only then the great one is asked.

import { json } from './api'

/** The least time between two questions, in milliseconds: faster is not seen. */
const pause = 250

/**
 * follow calls look at once and after each change of the database, while on() holds and the page is visible. since is when the
 * change was seen, in performance.now(). tell hears of a failure, and null when it is over.
 */
export async function follow(
  on: () => boolean,
  look: (since: number) => Promise<void>,
  tell: (err: unknown) => void = () => {},
): Promise<void> {
  let position = ''
  while (on()) {
    try {
      if (document.hidden) await visible()
      // A long poll would answer 504 whenever nothing happens, which browsers and proxies note as an error.
      const reached = (await json<{ position: string }>('/v1/wait?position=0/0')).position
      if (!on()) return
      const since = performance.now()
      if (reached !== position) {
        await look(since)
        position = reached
      }
      tell(null)
      const took = performance.now() - since
      await sleep(Math.max(pause, took * 2))
    } catch (err) {
      tell(err)
      await sleep(1000)
    }
  }
}

export function sleep(ms: number): Promise<void> {
  return new Promise((done) => setTimeout(done, ms))
}

function visible(): Promise<void> {
  return new Promise((done) => document.addEventListener('visibilitychange', () => done(), { once: true }))
}
