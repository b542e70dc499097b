// The flights sample: real events that the page writes itself, a few hundred a second, until it is closed or told to stop.

import { request, send, table } from './api'
import { sleep } from './follow'
import { refresh } from './schema.svelte'

const burst = 60
const pause = 250

const state = $state({ running: false, written: 0 })

export const sample = {
  get running(): boolean {
    return state.running
  },
  get written(): number {
    return state.written
  },
  stop(): void {
    state.running = false
  },
  /** start makes the stream and begins to write. It ends when the stream has its first records. */
  async start(): Promise<void> {
    const packed = await request('/studio/flights.jsonl.gz')
    const text = await new Response(packed.body!.pipeThrough(new DecompressionStream('gzip'))).text()
    const values = text.trim().split('\n')
    await table('CREATE TABLE IF NOT EXISTS flights (date timestamp, delay int, distance int, origin text, destination text) WITH (append_only)', { writes: true })
    state.running = true
    await write(values)
    await refresh()
    void flow(values)
  },
}

async function write(values: string[]): Promise<void> {
  const records = Array.from({ length: burst }, (_, i) => ({ topic: 'flights', value: JSON.parse(values[(state.written + i) % values.length]) as unknown }))
  await send('POST', '/v1/append', { records })
  state.written += burst
}

async function flow(values: string[]): Promise<void> {
  while (state.running) {
    await sleep(pause)
    await write(values).catch(() => sleep(2000)) // the server may be restarting
  }
}
