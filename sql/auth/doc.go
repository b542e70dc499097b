// Package auth answers what a role may do with an object.
//
// Roles holds the roles at one moment: those of the log (package access), those that an open transaction creates, and the predefined ones
// such as pg_monitor. The type Subject is one role with everything that it inherits. Privileges are stored with their objects, in the
// catalog.
//
// The binder checks every object that a statement names here. Guard does the same for requests without a statement: Kafka, subscriptions and backups.
//
// A grant opens nothing that was gone before it: past.go has that rule.
//
// Signer signs the tokens of subscribers that may not read the past.
//
// The package knows no SQL text, and changes no role or privilege.
package auth
