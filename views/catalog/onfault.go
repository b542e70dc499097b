package catalog

// The values of a materialized view's option on_fault.
const (
	// FailOnFault, the default, makes reads fail while the view has a fault.
	FailOnFault = "fail"
	// SkipOnFault leaves the failing rows out.
	SkipOnFault = "skip"
)

// SkipsFaults reports whether a materialized view sets failing rows aside.
func (r *Relation) SkipsFaults() bool { return r.Options["on_fault"] == SkipOnFault }
