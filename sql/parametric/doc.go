// Package parametric turns a query into a plan that computes its result for many subscribers at once.
//
// Extract (extract.go) takes out what differs between subscribers: parameters, the role's name, its claims, and every expression that
// consists of those alone. Their values are the subscriber's arguments. Subscribers share a plan if its Fingerprint (fingerprint.go) is equal.
//
// Join (join.go) joins the rest laterally with the relation of all subscribers' arguments, and pushes that join down to the operators that read
// an argument, as in "Unnesting Arbitrary Queries" (Neumann and Kemper, 2015). Above it each row carries the id of its arguments. An equality with an
// argument becomes a join key, so a change meets only the subscribers that it concerns. prepare.go rewrites conditions so that more of them have a key.
//
// Follow (follow.go) is for a subscriber that keeps no rows. It turns the query into one over a single event.
//
// A plan.Secured stays a barrier: no expression that can fail is computed on a row that policies hide.
//
// The package deliberately knows no session and runs nothing.
package parametric
