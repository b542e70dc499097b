// Each signed-in user sees their own orders and totals. No query names the user: the policy in schema.sql does.
import { Client } from '@miracledb/client'
import { useLive } from '@miracledb/client/react'
import { StrictMode, useEffect, useState } from 'react'
import { createRoot } from 'react-dom/client'

// The database is on the page's own host, because the login's cookie is not sent to another site.
const port = Number(new URLSearchParams(location.search).get('port') ?? 8080)
const db = new Client({ url: `http://${location.hostname}:${port}` })

interface Product {
  name: string
  price: string
}

function Orders({ user, act }: { user: string; act: (action: Promise<unknown>) => void }) {
  const products = useLive<Product>(db, 'SELECT name, price FROM products ORDER BY name')
  const orders = useLive<Product & { id: number }>(db, 'SELECT id, name, price FROM orders JOIN products ON name = product ORDER BY id DESC LIMIT $1', [20])
  const totals = useLive<{ count: string; sum: string | null }>(db, 'SELECT count(*), sum(price) FROM orders JOIN products ON name = product')
  return (
    <>
      <header>
        <h1>Orders of {user}</h1>
        <span role="status">{orders.error?.message ?? orders.status}</span>
        <button onClick={() => act(db.logout())}>Sign out</button>
      </header>
      <nav>
        {products.rows.map(({ name }) => (
          <button key={name} onClick={() => act(db.query('INSERT INTO orders (customer, product) VALUES (current_user, $1)', [name]))}>
            Order {name}
          </button>
        ))}
      </nav>
      <table>
        <thead>
          <tr><th>Order</th><th>Product</th><th>Price</th><td /></tr>
        </thead>
        <tbody>
          {orders.rows.map(({ id, name, price }) => (
            <tr key={id}>
              <td>{id}</td><td>{name}</td><td>{price}</td>
              <td><button onClick={() => act(db.query('DELETE FROM orders WHERE id = $1', [id]))}>Cancel</button></td>
            </tr>
          ))}
        </tbody>
        <tfoot>
          {totals.rows.map(({ count, sum }) => (
            <tr key="total"><th>Total</th><th>{count} ordered</th><th>{sum ?? '0.00'}</th><td /></tr>
          ))}
        </tfoot>
      </table>
    </>
  )
}

const signedIn = () => db.me().then((me) => (me.by === 'session' ? me.user : ''))

function App() {
  const [user, setUser] = useState<string>()
  const [error, setError] = useState('')
  const identify = () => void signedIn().then(setUser, () => setUser(''))
  const act = (action: Promise<unknown>) => {
    setError('')
    action.then(identify, (e: Error) => setError(e.message))
  }
  useEffect(identify, [])
  return (
    <>
      {user && <Orders key={user} user={user} act={act} />}
      {user === '' && (
        <form action={(form) => act(db.login(String(form.get('user')), String(form.get('password'))))}>
          <h1>My orders</h1>
          <label>User <input name="user" autoComplete="username" required /></label>
          <label>Password <input name="password" type="password" autoComplete="current-password" required /></label>
          <button>Sign in</button>
        </form>
      )}
      <p role="alert">{error}</p>
    </>
  )
}

createRoot(document.querySelector('main')!).render(<StrictMode><App /></StrictMode>)
