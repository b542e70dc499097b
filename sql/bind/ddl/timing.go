package ddl

import (
	"time"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/views/catalog"
)

// putInForce checks the given options about time, row security and emission, and copies retention, row_security and emit into fields of the
// relation. An empty value is an option that is reset.
func putInForce(r *catalog.Relation, given map[string]string) error {
	invalid := func(name, least string) error {
		return errs.SQL(codes.InvalidParameterValue, "invalid value for parameter %q: %q", name, given[name]).
			WithHint("Give an interval from %s to %d years.", least, plan.MaxYears)
	}
	for _, name := range []string{"watermark", "max_future"} {
		if d, ok := plan.ParseDuration(given[name]); given[name] != "" && (!ok || d < 0) {
			return invalid(name, "0")
		}
	}
	if d, _ := plan.ParseDuration(given["idle_timeout"]); given["idle_timeout"] != "" && d < time.Millisecond {
		return invalid("idle_timeout", "1 millisecond")
	}
	if text, ok := given["retention"]; ok {
		if r.Retention, _ = plan.ParseDuration(text); text != "" && r.Retention < time.Millisecond {
			return invalid("retention", "1 millisecond")
		}
	}
	if text, ok := given["row_security"]; ok { // pg_class.reloptions derives it again
		r.Security.Enabled = text == "on"
		delete(r.Options, "row_security")
	}
	if text, ok := given["emit"]; ok {
		r.Final = text == "on_window_close"
	}
	return nil
}
