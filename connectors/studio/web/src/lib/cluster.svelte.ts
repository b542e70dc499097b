// The cluster as the node that serves this page knows it.

import { json, ServerError } from './api'

export interface Member {
  id: number
  role: 'leader' | 'follower' | 'learner' | 'joining'
  reachable: boolean
  addresses: { cluster?: string; kafka?: string; kafka_tls?: string; postgresql?: string; http?: string; https?: boolean }
  position: string
  /** in seconds; null: not known */
  lag: number | null
  version: string
}

export interface Status {
  /** 0: this member knows none */
  leader: number
  term: number
  self: number
  members: Member[]
  warnings: { severity: 'error' | 'warning'; message: string; hint?: string }[]
}

let status = $state.raw<Status>()
let fault = $state.raw<Error>()

export const cluster = {
  /** The last answer. A single node gives none, and neither does a member to a role that may not monitor it. */
  get now(): Status | undefined {
    return status
  },
  /** Why the last request has failed. */
  get fault(): Error | undefined {
    return fault
  },
  async refresh(): Promise<void> {
    try {
      status = await json<Status>('/v1/cluster', { signal: AbortSignal.timeout(5000) })
      fault = undefined
    } catch (e) {
      fault = e as Error
      if (e instanceof ServerError && e.status < 500) status = undefined
    }
  },
}
