/** root is the path under which a proxy serves the server, such as /db; without one it is empty. */
export const root = /^(.*)\/studio\/[^/]*$/.exec(new URL(import.meta.url).pathname)?.[1] ?? ''
