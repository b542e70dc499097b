// The query page's tabs. Their texts outlive the page: they are in the browser's storage until their user signs out or another one signs in.

import type { Run } from './run.svelte'

export interface Tab {
  id: number
  name: string
  text: string
}

interface Kept {
  /** absent until the user is known */
  user?: string
  tabs: Tab[]
  current: number
}

const key = 'miracledb.tabs'

function load(): Kept | undefined {
  try {
    const kept = JSON.parse(localStorage.getItem(key) ?? '') as Kept
    if (kept.tabs.length && kept.tabs.every((t) => typeof t.text === 'string')) return kept
  } catch {
    // Nothing is kept yet, or nothing that can be read.
  }
  return undefined
}

const state = $state<Kept>({ tabs: [{ id: 1, name: 'Query 1', text: '' }], current: 1 })

let untouched = $state(true)

// A sign-out in another window ends this one's tabs, too.
addEventListener('storage', (e) => {
  if (e.key !== key || e.newValue !== null) return
  state.user = undefined
  location.reload()
})

/** runs has the newest run of each tab */
const runs = $state<Record<number, Run | undefined>>({})

export const tabs = {
  /** restore shows the stored tabs if they are this user's, and deletes any others. */
  restore(user: string): void {
    if (state.user === user) return
    const kept = load()
    if (kept?.user === user) Object.assign(state, kept)
    else if (kept) this.forget()
    state.user = user
    untouched = !state.tabs.some((t) => t.text)
  },
  /** forget deletes the stored tabs, and stores no more. */
  forget(): void {
    state.user = undefined
    try {
      localStorage.removeItem(key)
    } catch {
      // Forbidden: nothing was stored.
    }
  },
  get all(): Tab[] {
    return state.tabs
  },
  get current(): Tab {
    return state.tabs.find((t) => t.id === state.current) ?? state.tabs[0]
  },
  /** nothing was ever written here */
  get untouched(): boolean {
    return untouched
  },
  get run(): Run | undefined {
    return runs[this.current.id]
  },
  set run(run: Run | undefined) {
    runs[this.current.id] = run
  },
  choose(id: number): void {
    state.current = id
    save()
  },
  /** open makes a tab, or takes an empty one. */
  open(text = '', name?: string): void {
    const free = state.tabs.find((t) => !t.text.trim())
    if (free && text) {
      free.text = text
      if (name) free.name = name
      state.current = free.id
    } else {
      const id = Math.max(...state.tabs.map((t) => t.id)) + 1
      state.tabs.push({ id, name: name ?? `Query ${id}`, text })
      state.current = id
    }
    save()
  },
  close(id: number): void {
    const i = state.tabs.findIndex((t) => t.id === id)
    runs[id]?.cancel()
    delete runs[id]
    state.tabs.splice(i, 1)
    if (!state.tabs.length) state.tabs.push({ id: id + 1, name: `Query ${id + 1}`, text: '' })
    if (state.current === id) state.current = state.tabs[Math.min(i, state.tabs.length - 1)].id
    save()
  },
  write(text: string): void {
    this.current.text = text
    save()
  },
}

let due: ReturnType<typeof setTimeout> | undefined

function save(): void {
  untouched = false
  clearTimeout(due)
  due = setTimeout(() => {
    try {
      if (state.user) localStorage.setItem(key, JSON.stringify(state))
    } catch {
      // Full or forbidden: the page works without.
    }
  }, 300)
}
