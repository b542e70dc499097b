package schemachange

import (
	"maps"
	"strings"

	"github.com/jeroenrinzema/psql-wire/codes"

	"github.com/miracledb/miracledb/internal/errs"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql/auth"
	"github.com/miracledb/miracledb/sql/plan"
	"github.com/miracledb/miracledb/sql/settings"
)

// set is ALTER ROLE ... [IN DATABASE ...] SET and RESET.
func (e *roleEditor) set(r *access.Role, st *plan.AlterRole) (err error) {
	next := e.change(r)
	if st.Database == "" {
		next.Settings, err = e.changeDefaults(next.Settings, st.Set)
		return err
	}
	database, ok := e.s.snapshot().Database(st.Database)
	if !ok {
		return errs.SQL(codes.InvalidCatalogName, "database %q does not exist", st.Database)
	}
	if strings.ToLower(st.Set.Name) == access.StatementsPerSecond {
		return errs.SQL(codes.FeatureNotSupported, "parameter %q cannot be set for one database", access.StatementsPerSecond)
	}
	id := uint32(database.ID)
	defaults, err := e.changeDefaults(next.DatabaseSettings[id], st.Set)
	if next.DatabaseSettings == nil {
		next.DatabaseSettings = map[uint32]map[string]string{}
	}
	next.DatabaseSettings[id] = defaults
	if len(defaults) == 0 {
		delete(next.DatabaseSettings, id)
	}
	return err
}

// changeDefaults returns a role's default settings after st. RESET ALL, which has no name, keeps the settings that only superusers may
// change. If the role has a limit of statements per second, only a superuser may run it at all.
func (e *roleEditor) changeDefaults(old map[string]string, st *plan.Set) (map[string]string, error) {
	next := map[string]string{}
	maps.Copy(next, old)
	name := settings.Key(st.Name)
	if name == "" {
		if _, limited := old[access.StatementsPerSecond]; limited {
			if err := e.mayChangeDefault(access.StatementsPerSecond); err != nil {
				return nil, err
			}
		}
		maps.DeleteFunc(next, func(name, _ string) bool { return e.mayChangeDefault(name) == nil })
		return next, nil
	}
	if err := e.mayChangeDefault(name); err != nil {
		return nil, err
	}
	if st.Default {
		delete(next, name)
		return next, nil
	}
	if name == access.StatementsPerSecond {
		if _, err := access.ParseRate(st.Value); err != nil {
			return nil, err
		}
	}
	next[name] = st.Value
	return next, settings.New().Set(st.Name, st.Value, false)
}

// MayChangeSetting fails with 42501 for a setting that only superusers may change.
func MayChangeSetting(who *auth.Subject, name string) error {
	if p := settings.Lookup(name); p != nil && strings.HasPrefix(p.Context, "superuser") && !who.Super {
		return denied("permission denied to set parameter \"%s\"", p.Name)
	}
	return nil
}

// mayChangeDefault fails with 42501 for the limits that superusers set.
func (e *roleEditor) mayChangeDefault(name string) error {
	who := e.s.who()
	if name == access.StatementsPerSecond && !who.Super {
		return denied("permission denied to set parameter \"%s\"", name)
	}
	return MayChangeSetting(who, name)
}
