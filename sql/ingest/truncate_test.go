package ingest_test

import (
	"fmt"
	"testing"

	"github.com/miracledb/miracledb/server/node/nodetest"
)

func TestTruncateSupersedesRejectedRecords(t *testing.T) {
	s := start(t)
	for table, key := range map[string]string{"keyed": "PRIMARY KEY", "keyless": ""} {
		s.exec(fmt.Sprintf("CREATE TABLE %s (id int %s, v smallint)", table, key))
		s.produce(table, "", `{"id":1,"v":100000}`)
		s.exec("TRUNCATE " + table)
		s.produce(table, "", `{"id":2,"v":100000}`)
		s.exec("BEGIN", "TRUNCATE "+table, "ROLLBACK", "ALTER TABLE "+table+" ALTER v TYPE int")
	}
	s.Stop(t)
	s = connect(t, nodetest.StartOn(t, s.Data))
	for _, table := range []string{"keyed", "keyless"} {
		s.expect("CALL retry_rejected('"+table+"')", "1|1|0")
		s.expect("TABLE "+table, "2|100000")
	}
}
