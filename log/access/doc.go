// Package access implements authentication and authorization: roles with their SCRAM keys, ACLs and quotas, over the
// properties of a log. SQL's roles and Kafka's users are the same.
//
// All of it is a function of the log's Properties. A Store builds a Snapshot of each Properties for lookups, and
// writes changes back by ChangeProperties, each decided against the newest state. Nothing is kept beside the log.
//
//	log.Properties ──▶ Store.Current: Snapshot ──▶ identity, permission
//	       ▲                                              │
//	       └───────────── Store.Alter… ◀──────────────────┘
//
// A password is never stored: a credential holds the salted keys of RFC 5802, which are not enough to log in. The PLAIN
// mechanism is checked against the same keys.
//
// The package deliberately knows no protocol: an Exchange takes tokens without framing, and a refusal is an error that each protocol maps to its own code.
//
// # One gate
//
// access.Gate authenticates PostgreSQL and HTTP clients, counts failed logins, limits what users and addresses send over all listeners, and
// writes the audit. Listeners only translate their protocol for it. A rate refuses only what can be left out without effect; any other
// transaction waits before it takes its first lock, and its further statements are charged afterwards (sql/pgwire/spend.go). Debts and
// failed logins belong to one name, never to a whole address. Kafka clients get their response and are then muted, as with quotas.
package access
