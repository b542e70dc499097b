package log

import (
	"context"
	"maps"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/internal/limit"
)

// Properties are cluster-wide named values that are not records of a topic but must be replicated with the log, such as credentials, ACLs and
// quotas. Names are paths ("scram/SCRAM-SHA-256/ann"), and values are opaque to the log. A Properties is immutable: each change creates a new
// one, so code that caches a derived value can compare pointers.
type Properties struct {
	Values map[string][]byte
}

// With returns a copy of p with the changes applied. A nil value removes its property.
func (p *Properties) With(changes map[string][]byte) *Properties {
	values := make(map[string][]byte, len(p.Values)+len(changes))
	maps.Copy(values, p.Values)
	for name, value := range changes {
		if value == nil {
			delete(values, name)
		} else {
			values[name] = value
		}
	}
	return &Properties{Values: values}
}

// These limits bound the properties, because memory holds several copies of them and every snapshot holds them all.
const (
	maxProperties    = 20_000
	maxPropertyName  = 1024
	maxPropertyValue = int(64 * limit.KiB)
	maxPropertyBytes = int(64 * limit.MiB)
)

// Check refuses changes that are too large, or that would make p exceed its limits. Errors: Limit.
func (p *Properties) Check(changes map[string][]byte) error {
	count, size := len(p.Values), 0
	for name, value := range p.Values {
		if _, replaced := changes[name]; !replaced {
			size += len(name) + len(value)
		}
	}
	for name, value := range changes {
		if name == "" || len(name) > maxPropertyName {
			return errs.New(errs.Limit, "a property name must have 1 to %d bytes", maxPropertyName)
		}
		if len(value) > maxPropertyValue {
			return errs.New(errs.Limit, "property %s has %d bytes, the limit is %d", name, len(value), maxPropertyValue)
		}
		_, known := p.Values[name]
		switch {
		case value == nil && known:
			count--
		case value != nil && !known:
			count++
		}
		if value != nil {
			size += len(name) + len(value)
		}
	}
	if count > max(maxProperties, len(p.Values)) || size > maxPropertyBytes {
		return errs.New(errs.Limit, "there would be %d properties (users, ACLs, quotas) of %d bytes, the limit is %d of %d", count, size, maxProperties, maxPropertyBytes)
	}
	return nil
}

// PropertyStore is the part of a Log that keeps its Properties.
type PropertyStore interface {
	// Properties are those at the durable end.
	Properties() *Properties
	// ChangeProperties calls decide with the newest properties, durable or not, and applies the changes that it returns. A nil value removes
	// its property. The changes take effect together and are durable when the call returns. decide must be quick, because every append waits
	// for it. Errors: decide's, Limit (too many or too large), Unavailable.
	ChangeProperties(ctx context.Context, decide func(p *Properties) (map[string][]byte, error)) error
}
