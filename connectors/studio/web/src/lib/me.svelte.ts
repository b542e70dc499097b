// Who this page speaks for.

import { tabs } from '../query/tabs.svelte'
import { json, request } from './api'

export interface Me {
  user: string
  superuser: boolean
  /** how the server knows: 'session' is a sign-in of this browser */
  by: string
}

let known = $state.raw<Me>()

export const me = {
  get now(): Me | undefined {
    return known
  },
  async refresh(): Promise<void> {
    known = await json<Me>('/v1/me')
    tabs.restore(known.user)
  },
  async leave(): Promise<void> {
    tabs.forget()
    await request('/v1/logout', { method: 'POST' })
    location.reload()
  },
}
