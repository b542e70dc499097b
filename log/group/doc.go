// Package group is the consumer group coordinator: Kafka's classic group protocol (KIP-62, KIP-345, KIP-394), its consumer
// group protocol (KIP-848), and the offsets that groups commit. A group has members of one protocol at a time; without members
// it is open to both.
//
// A Machine is a state machine: each Step takes one Input and the time, and returns Effects. Its caller, the driver, does all I/O. An Input
// that must wait (a join until the others have joined, a sync until the leader has assigned) gets its Reply as an effect of a later step,
// under the Token that it came with. Nothing in this package waits, reads a clock or draws a random number, so a test is a text of inputs
// and their effects.
//
// A classic group goes Empty → PreparingRebalance (members join) → CompletingRebalance (the leader assigns) → Stable, and back to
// PreparingRebalance whenever a member joins, leaves or changes its subscription. Each completed join is a new generation;
// a request with an older one is refused.
//
//	Empty ──join──▶ PreparingRebalance ──all joined, or time is up──▶ CompletingRebalance ──leader's sync──▶ Stable
//	  ▲                 ▲   │ nobody is left                               │ join, leave, expiry                │
//	  └─────────────────┼───┘                                              │                                    │
//	                    └──────────────────────────────────────────────────┴────────────────────────────────────┘
//
// In a consumer group the server assigns (assign.go) and members communicate only through heartbeats. A change of members or topics
// starts a new epoch with a target assignment for every member. Each member is reconciled separately (reconcile.go): it is asked to
// revoke the partitions that it loses, confirms that by reporting what it owns, receives those that others have released, and so reaches
// the group's epoch. A member that sends another epoch than its own is fenced.
//
//	          epoch below the group's                   owns none of it any more
//	Stable ───────────────────────────▶ revoking ──────────────────────────────────▶ at the group's epoch ──▶ Stable
//	                                        │ rebalance timeout                        │        ▲
//	                                        ▼                                          ▼        │ others have freed it
//	                                       out                                        waiting ──┘
//
// A commit of offsets produces a Store effect. The driver makes the records durable and reports that with Stored. Only then are the offsets
// acknowledged, and returned by Offset. At startup the driver replays them with Load.
//
// Membership is stored too (saved.go). Before the driver sends a reply, it makes the Records of Unsaved durable, and the next coordinator
// gives them to Restore. So members keep their generations and partitions through a restart. The members of share groups are not stored.
//
// The package deliberately knows no log, no wire format and no connection: log/kafka drives it.
package group
