// A ledger as the guide to event sourcing describes it. Writers race for one account until stop is called.
import { Client, MiracleError } from '@miracledb/client'

const account = 'browser'

/** Books an amount unless that would overdraw the account, and reports whether it is booked. */
async function book(db: Client, id: string, amount: number): Promise<boolean> {
  for (;;) {
    try {
      const [{ revision, balance, done }] = await db.query<{ revision: string; balance: number; done: boolean | null }>(
        'SELECT coalesce(max(_revision), 0) AS revision, coalesce(sum(amount), 0)::int AS balance, bool_or(id = $2) AS done FROM ledger WHERE account = $1',
        [account, id],
      )
      if (done || balance + amount < 0) return Boolean(done)
      await db.append([{ topic: 'ledger', key: account, value: { id, amount }, expected_revision: revision }])
      return true
    } catch (error) {
      if (error instanceof MiracleError && error.currentRevision === undefined && (error.status ?? 0) < 500) throw error
      await new Promise((resume) => setTimeout(resume, Math.random() * 100))
    }
  }
}

export async function open(token: string, url: string[]): Promise<() => Promise<void>> {
  const db = new Client({ url, token })
  const booked: string[] = []
  const seen: string[] = []
  let [running, balance] = [true, 0]
  let caughtUp: (checkpoint: string) => void = () => {}
  const isCaughtUp = new Promise((resolve) => (caughtUp = resolve))
  const follower = (async () => {
    const query = 'SELECT id, amount, _revision::int AS revision FROM ledger WHERE account = $1'
    for await (const { row } of db.follow<{ id: string; amount: number; revision: number }>(query, [account], { onCaughtUp: caughtUp })) {
      balance += row.amount
      if (seen.push(row.id) !== row.revision || balance < 0) throw new Error(`event ${seen.length} is ${JSON.stringify(row)}, and the balance ${balance}`)
      if (row.id === 'browser-last') return
    }
  })()
  await isCaughtUp
  const writers = [5, -7, -3].map(async (amount) => {
    for (let n = 0; running; n++) {
      const id = `browser${amount}-${n}`
      if (await book(db, id, amount)) booked.push(id)
      await new Promise((resume) => setTimeout(resume, 30))
    }
  })
  await book(db, 'browser-first', 20)
  return async () => {
    running = false
    await Promise.all(writers)
    await book(db, 'browser-last', 1)
    await follower
    const want = [...booked, 'browser-first', 'browser-last'].sort().join()
    if (!booked.length || seen.sort().join() !== want) throw new Error(`the follower has got ${seen.join()}, and the writers have booked ${want}`)
  }
}
