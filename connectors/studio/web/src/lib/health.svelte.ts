// What the server says of itself.

import { json } from './api'

export interface Health {
  alarms: { severity: 'error' | 'warning'; message: string; hint?: string }[] | null
  open: { message: string; hint?: string }[] | null
  ready: boolean
  version: string
  started: string
  doors: { name: string; address: string; connections?: number }[] | null
  groups: { group: string; members: number; lag: number; topics: { topic: string; lag: number }[] | null }[] | null
  backup?: { repo: string; id: string; until: string }
  archive?: { repo: string; from?: string; until?: string; snapshot?: string; lag_seconds: number; encrypted?: boolean }
  disk: { path: string; total_bytes: number; free_bytes: number }
  memory_bytes: number
  fresh_as_of?: string
}

let newest = $state.raw<Health>()

export const health = {
  get now(): Health | undefined {
    return newest
  },
  async refresh(): Promise<void> {
    newest = await json<Health>('/v1/health')
  },
  /** address gives a door's, as a client on this page's machine reaches it. */
  address(door: string): string {
    const address = newest?.doors?.find((d) => d.name.toLowerCase().includes(door))?.address ?? ''
    return address.replace(/^(0\.0\.0\.0|\[::\]|)(?=:)/, location.hostname)
  },
}
