// Pages have paths, so that they can be linked to, reloaded and opened beside each other.

import { root } from './root'

const state = $state({ path: location.pathname, hash: location.hash })

export const route = {
  /** the path's parts, decoded: /relations/public/flights is ['relations', 'public', 'flights'] */
  get parts(): string[] {
    return state.path.slice(root.length).split('/').filter(Boolean).map(decode)
  },
  get hash(): string {
    return state.hash
  },
}

function decode(part: string): string {
  try {
    return decodeURIComponent(part)
  } catch {
    return part
  }
}

/** go takes a path with or without the root. */
export function go(path: string): void {
  if (!path.startsWith(root + '/')) path = root + path
  if (path !== location.pathname + location.hash) history.pushState(null, '', path)
  read()
}

/** path joins parts that are names of the user's. */
export function path(...parts: string[]): string {
  return root + '/' + parts.map(encodeURIComponent).join('/')
}

function read(): void {
  state.path = location.pathname
  state.hash = location.hash
}

addEventListener('popstate', read)
addEventListener('click', (e) => {
  if (e.defaultPrevented || e.button !== 0 || e.metaKey || e.ctrlKey || e.shiftKey || e.altKey) return
  const link = (e.target as Element).closest?.('a')
  if (!link || link.origin !== location.origin || link.target || link.hasAttribute('download')) return
  e.preventDefault()
  go(link.pathname + link.hash)
})
