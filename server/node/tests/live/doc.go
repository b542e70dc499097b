// Package live tests subscriptions to any query, and the identities of their users, through a whole server.
package live
