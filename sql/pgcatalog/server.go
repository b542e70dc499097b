package pgcatalog

import (
	"cmp"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/miracledb/miracledb/internal/delta"
	"github.com/miracledb/miracledb/internal/row"
	"github.com/miracledb/miracledb/log/access"
	"github.com/miracledb/miracledb/sql/bind"
	"github.com/miracledb/miracledb/sql/expr"
	"github.com/miracledb/miracledb/sql/settings"
	"github.com/miracledb/miracledb/views/catalog"
)

func pgAm(c *scan) {
	procs := procNamed()
	c.add(fields{"oid": num(heapOID), "amname": text("heap"), "amhandler": num(procs["heap_tableam_handler"]), "amtype": char('t')})
	c.add(fields{"oid": num(btreeOID), "amname": text("btree"), "amhandler": num(procs["bthandler"]), "amtype": char('i')})
	for _, method := range []string{"hash", "gist", "gin", "spgist", "brin"} {
		c.add(fields{"oid": num(methodOID(method)), "amname": text(method), "amhandler": num(procs[method+"handler"]), "amtype": char('i')})
	}
	c.add(fields{"oid": num(columnarOID), "amname": text("columnar"), "amtype": char('t')})
}

func pgCollation(c *scan) {
	for _, x := range []struct {
		oid            int
		name, provider string
	}{{defaultCollationOID, "default", "d"}, {cCollationOID, "C", "c"}, {posixCollationOID, "POSIX", "c"}} {
		f := fields{"oid": num(x.oid), "collname": text(x.name), "collnamespace": num(catalogOID), "collowner": num(ownerOID),
			"collprovider": text(x.provider), "collisdeterministic": boolean(true), "collencoding": num(-1)}
		if x.provider == "c" {
			f["collcollate"], f["collctype"] = text(x.name), text(x.name)
		}
		c.add(f)
	}
	for i, name := range expr.Collations() {
		c.add(fields{"oid": num(firstCollation + i), "collname": text(name), "collnamespace": num(catalogOID), "collowner": num(ownerOID),
			"collprovider": text("i"), "collisdeterministic": boolean(true), "collencoding": num(-1),
			"colliculocale": text(strings.TrimSuffix(name, "-x-icu"))})
	}
	for _, u := range c.snapshot.TypesAndCollations() {
		if u.Locale != "" {
			c.add(fields{"oid": num(u.OID()), "collname": text(u.Name), "collnamespace": num(namespaceNamed(c.snapshot, u.Schema)), "collowner": num(u.OwnerID()),
				"collprovider": text("i"), "collisdeterministic": boolean(true), "collencoding": num(-1), "colliculocale": text(u.Locale)})
		}
	}
}

// These numbers are PostgreSQL's.
const (
	defaultCollationOID, cCollationOID, posixCollationOID = 100, 950, 951
	utf8Encoding                                          = 6
)

// firstCollation numbers the collations that features add.
const firstCollation = 14000

// collationOf returns the OID of a column's collation. If the column names none, that is of, the default collation of its type.
func collationOf(col *catalog.Column, of row.OID) int {
	switch col.Collation {
	case "":
	case "C", "ucs_basic":
		return cCollationOID
	case "POSIX":
		return posixCollationOID
	default:
		if i, found := slices.BinarySearch(expr.Collations(), col.Collation); found {
			return firstCollation + i
		}
		if id := catalog.CollationID(col.Collation); id != 0 {
			return int(id)
		}
	}
	return int(of)
}

func pgLanguage(c *scan) {
	for i, name := range []string{"internal", "c", "sql"} {
		c.add(fields{"oid": num(languageOIDs["internal"] + i), "lanname": text(name), "lanowner": num(ownerOID),
			"lanpltrusted": boolean(name == "sql")})
	}
	c.add(fields{"oid": num(bind.PLpgSQL), "lanname": text("plpgsql"), "lanowner": num(ownerOID), "lanispl": boolean(true), "lanpltrusted": boolean(true)})
}

func pgTablespace(c *scan) {
	c.add(fields{"oid": num(tablespaceOID), "spcname": text("pg_default"), "spcowner": num(ownerOID)})
	c.add(fields{"oid": num(globalOID), "spcname": text("pg_global"), "spcowner": num(ownerOID)})
}

func pgDatabase(c *scan) {
	for _, d := range c.snapshot.Databases() {
		c.add(fields{"oid": num(d.ID), "datname": text(d.Name), "datdba": num(d.OwnerID()), "datacl": aclText(c.roles(), d.ACL),
			"encoding":       num(utf8Encoding),
			"datlocprovider": char('c'), "datallowconn": boolean(true), "datconnlimit": num(-1), "dattablespace": num(tablespaceOID),
			"datcollate": text(c.session.Settings().Value("lc_collate")), "datctype": text(cmp.Or(d.Ctype, settings.Lookup("lc_ctype").Default))})
	}
}

// databaseName is the name of a session's database.
func (c *scan) databaseName(id delta.RelationID) row.Value {
	if d, ok := c.snapshot.DatabaseByID(id); ok {
		return text(d.Name)
	}
	return row.Null
}

func pgSettings(c *scan) {
	session := c.session.Settings()
	for _, p := range settings.List {
		if p.Unlisted {
			continue
		}
		reset, source := session.Reset(p)
		f := fields{"name": text(p.Name), "setting": text(session.Value(p.Name)), "unit": some(p.Unit), "category": text(p.Category),
			"short_desc": text(p.Short), "context": text(p.Context), "vartype": text(p.Type),
			"source": text(source), "boot_val": text(p.Default), "reset_val": text(reset), "pending_restart": boolean(false)}
		if low, high, ok := p.Range(); ok {
			f["min_val"], f["max_val"] = text(low), text(high)
		}
		if p.Values != nil {
			f["enumvals"] = texts(p.Values)
		}
		c.add(f)
	}
}

func pgStatActivity(c *scan) {
	for _, a := range c.session.Activities() {
		f := fields{"datid": num(a.Database), "datname": c.databaseName(a.Database), "pid": num(a.PID), "usesysid": num(a.Role),
			"application_name": text(a.Application), "client_port": num(-1), "backend_start": instant(a.Started),
			"xact_start": instant(a.TxStarted), "query_start": instant(a.QueryStarted), "state_change": instant(a.QueryStarted),
			"wait_event_type": some(a.WaitType), "wait_event": some(a.Wait), "state": some(a.State), "query": text(access.Redact(a.Query)),
			"backend_type": text("client backend")}
		role := c.roles().ByOID(a.Role) // It is nil if the role has been dropped.
		if role != nil {
			f["usename"] = text(role.Name)
		}
		if !c.who().SeesStatistics(role) {
			f["query"], f["state"], f["client_port"] = text("<insufficient privilege>"), row.Null, row.Null
			for _, name := range []string{"application_name", "backend_start", "xact_start", "query_start", "state_change", "wait_event_type", "wait_event"} {
				f[name] = row.Null
			}
			c.add(f)
			continue
		}
		if host, port, err := net.SplitHostPort(a.Remote); err == nil {
			f["client_addr"] = address(host)
			if n, err := strconv.ParseInt(port, 10, 32); err == nil {
				f["client_port"] = num(n)
			}
		}
		if a.State == "idle" && a.WaitType == "" {
			f["wait_event_type"], f["wait_event"] = text("Client"), text("ClientRead")
		}
		c.add(f)
	}
}

func pgStatDatabase(c *scan) {
	for _, d := range c.snapshot.Databases() {
		sessions := 0
		for _, a := range c.session.Activities() {
			if a.Database == d.ID {
				sessions++
			}
		}
		c.add(c.zeroCounters(fields{"datid": num(d.ID), "datname": text(d.Name), "numbackends": num(sessions), "checksum_failures": row.Null}))
	}
}

// pgPreparedStatements counts no plans: a statement has one plan for all values of its parameters.
func pgPreparedStatements(c *scan) {
	for _, s := range c.session.Statements() {
		types := make([]row.OID, len(s.Params))
		for i, t := range s.Params {
			types[i] = t.OID
		}
		c.add(fields{"name": text(s.Name), "statement": text(s.Text), "prepare_time": instant(s.Created), "parameter_types": numbers(types),
			"from_sql": boolean(s.FromSQL), "generic_plans": num(0), "custom_plans": num(0)})
	}
}

func pgCursors(c *scan) {
	for _, x := range c.session.Cursors() {
		c.add(fields{"name": text(x.Name), "statement": text(x.Text), "is_holdable": boolean(x.Hold), "is_binary": boolean(false),
			"is_scrollable": boolean(x.Scroll), "creation_time": instant(x.Created)})
	}
}
