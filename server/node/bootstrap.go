package node

import (
	"context"
	"errors"

	"github.com/miracledb/miracledb/log/access"
)

// bootstrapUser creates the user of --bootstrap-user if there are no users yet, unless an operator has disabled that role's login. It runs
// before the first client is served, so that authentication is in force from the start.
func (n *Node) bootstrapUser(ctx context.Context) error {
	name := n.config.BootstrapUser
	users := n.gate.Store
	if name == "" || users.Current().HasUsers() {
		return nil
	}
	if r := users.Current().Role(name); r != nil && !r.Login {
		// A role also loses its login when its last credential is deleted through Kafka, which Deletions counts. The bootstrap role keeps
		// its login then, so only an operator can have disabled it.
		isDisabledByOperator := r.Deletions == 0 || r.OID == access.BootstrapOID
		if isDisabledByOperator {
			return nil
		}
	}
	password, err := access.NewPassword(n.config.BootstrapPassword)
	if err != nil {
		return err
	}
	var changes []access.CredentialChange
	for m, c := range password {
		changes = append(changes, access.CredentialChange{User: name, Mechanism: m, Credential: &c})
	}
	faults, err := users.AlterCredentials(ctx, changes)
	if err = errors.Join(append(faults, err)...); err == nil {
		n.gate.Note(access.Event{Kind: "definition", Role: name, Detail: "created by --bootstrap-user"})
	}
	return err
}
