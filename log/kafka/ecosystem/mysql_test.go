package ecosystem

import (
	"encoding/json"
	"fmt"
	"net/http"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// The examples of docs/guides/mysql.md give a table that equals its source, or has an alarm, through a TRUNCATE and an ALTER TABLE.
func TestMySQLGuide(t *testing.T) {
	jars := conformance(t) + string(os.PathListSeparator) + testenv.DebeziumMySQL(t)
	guide, err := os.ReadFile("../../../docs/guides/mysql.md")
	if err != nil {
		t.Fatal(err)
	}
	blocks := regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(string(guide), -1)
	onSource, declaration, settings, repair := blocks[0][1], blocks[1][1], blocks[2][1], blocks[3][1]

	source, s := testenv.MySQL(t), newServer(t)
	const first = `'DE', 12.50, true, '1960-01-02 03:04:05.000006', '2024-01-01 10:00:00', '30:00:00', '{"a": [1, null]}'`
	source.Exec(t, onSource+"INSERT INTO shop.orders VALUES (18446744073709551615, "+first+")")
	c := s.Connect(t)
	nodetest.Exec(t, c, declaration, "SET timezone = 'UTC'")
	rest := startStandalone(t, jars, s)
	var config map[string]string
	if err := json.Unmarshal([]byte(strings.NewReplacer("127.0.0.1:9092", s.Kafka, `"3306"`, `"`+source.Port+`"`).Replace(settings)), &config); err != nil {
		t.Fatal(err)
	}
	connector(t, rest, "crm", config)
	await := func(query, want string) {
		t.Helper()
		for end := time.Now().Add(patience / 4); nodetest.Text(t, c, query) != want; pause(t.Context()) {
			if time.Now().After(end) {
				t.Fatalf("%s gives\n%s\nwant\n%s\nrejected: %s", query, nodetest.Text(t, c, query), want, nodetest.Text(t, c, "SELECT reason FROM orders__rejected"))
			}
		}
	}
	awaitAlarm := func(want bool) {
		t.Helper()
		until(t, fmt.Sprint("the alarm is ", want), func() bool {
			health, err := ask(t, http.MethodGet, "http://"+s.HTTP+"/v1/health", "")
			return err == nil && strings.Contains(health, `table \"orders\"`) == want
		})
	}
	const values = `|DE|12.50|t|1960-01-02 03:04:05.000006|2024-01-01 10:00:00+00|30:00:00|{"a": [1, null]}`
	await("TABLE orders", "18446744073709551615"+values)

	source.Exec(t, "USE shop; TRUNCATE orders; INSERT INTO orders VALUES (18446744073709551614, "+first+");"+
		"INSERT INTO orders (id, country, amount) VALUES (1, 'FR', 1), (2, 'FR', 2), (3, 'FR', 3); DELETE FROM orders WHERE id = 2; UPDATE orders SET id = 4 WHERE id = 3")
	await("SELECT * FROM orders ORDER BY id", "1|FR|1.00|||||\n4|FR|3.00|||||\n18446744073709551614"+values)
	awaitAlarm(false)

	source.Exec(t, "USE shop; ALTER TABLE orders RENAME COLUMN amount TO total, ADD COLUMN note TEXT;"+
		"UPDATE orders SET total = 5, note = 'a' WHERE id = 1; UPDATE orders SET total = 6, country = 'IT' WHERE id = 1")
	await("SELECT country FROM orders WHERE id = 1", "IT")
	awaitAlarm(true)
	nodetest.Exec(t, c, strings.Split(strings.TrimSpace(repair), "\n")...)
	const rows = "SELECT id, country, total, coalesce(note, '') FROM %s ORDER BY id"
	await(fmt.Sprintf(rows, "orders"), source.Exec(t, fmt.Sprintf(rows, "shop.orders")))
	await("SELECT * FROM revenue ORDER BY 1", source.Exec(t, "SELECT country, sum(total) FROM shop.orders GROUP BY 1 ORDER BY 1"))
	awaitAlarm(false)
}
