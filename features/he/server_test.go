package he_test

import (
	"bytes"
	"context"
	"fmt"
	"math/big"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	_ "github.com/miracledb/miracledb/features/he"
	"github.com/miracledb/miracledb/internal/testenv"
	"github.com/miracledb/miracledb/server/cli"
	"github.com/miracledb/miracledb/server/node/nodetest"
)

// commandEnv makes the test binary the command line.
const commandEnv = "MIRACLEDB_HE_COMMAND"

func TestMain(m *testing.M) {
	if os.Getenv(commandEnv) != "" {
		os.Exit(cli.Main(context.Background(), os.Args[1:], os.Stdout, os.Stderr))
	}
	nodetest.Main(m)
}

// user is somebody with a shell: psql, miracledb and a directory for keys.
type user struct {
	dir  string
	port string
}

func newUser(t *testing.T) *user {
	t.Helper()
	_, err := exec.LookPath("psql")
	testenv.Need(t, "psql", err)
	_, port, _ := strings.Cut(nodetest.Start(t).PG, ":")
	u := &user{t.TempDir(), port}
	u.must(t, "", "he", "keygen", "--keys", "keys")
	return u
}

func (u *user) run(t *testing.T, input, program string, env []string, args ...string) (string, error) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), program, args...)
	cmd.Dir, cmd.Env, cmd.Stdin = u.dir, append(os.Environ(), env...), strings.NewReader(input)
	var stderr bytes.Buffer
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if err != nil {
		err = fmt.Errorf("%w: %s", err, &stderr)
	}
	return string(out), err
}

// miracledb runs the command line.
func (u *user) miracledb(t *testing.T, input string, args ...string) (string, error) {
	t.Helper()
	return u.run(t, input, os.Args[0], []string{commandEnv + "=1"}, args...)
}

func (u *user) must(t *testing.T, input string, args ...string) string {
	t.Helper()
	out, err := u.miracledb(t, input, args...)
	if err != nil {
		t.Fatalf("miracledb %v: %v", args, err)
	}
	return out
}

// sql runs a script in psql and gives its unaligned output.
func (u *user) sql(t *testing.T, script string) (string, error) {
	t.Helper()
	return u.run(t, script, "psql", nil, "-XqAt", "-v", "ON_ERROR_STOP=1", "-h", "127.0.0.1", "-p", u.port, "-U", "miracledb")
}

func (u *user) mustSQL(t *testing.T, script string) string {
	t.Helper()
	out, err := u.sql(t, script)
	if err != nil {
		t.Fatalf("psql: %v", err)
	}
	return out
}

// encrypt gives one line of encrypted values.
func (u *user) encrypt(t *testing.T, keys, purpose string, values ...string) string {
	t.Helper()
	return strings.TrimSpace(u.must(t, strings.Join(values, "\n"), "he", "encrypt", "--keys", keys, "--for", purpose))
}

// reads gives what a query's result decrypts to.
func (u *user) reads(t *testing.T, query string) string {
	t.Helper()
	return strings.TrimSpace(u.must(t, u.mustSQL(t, query), "he", "decrypt", "--keys", "keys"))
}

func expect(t *testing.T, what, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: got\n%s\nwant\n%s", what, got, want)
	}
}

func TestEncryptComputeDecrypt(t *testing.T) {
	u := newUser(t)
	u.mustSQL(t, "CREATE TABLE payroll (name text PRIMARY KEY, department text, salary bytea); "+
		"CREATE MATERIALIZED VIEW totals AS SELECT department, he_sum(salary) AS total, count(*) AS n FROM payroll GROUP BY department")
	salaries := []string{"4200", "0", "-9223372036854775808", "9223372036854775807", "9223372036854775807", "-1"}
	want := new(big.Int)
	var csv strings.Builder
	for i, line := range strings.Fields(u.must(t, strings.Join(salaries, "\n"), "he", "encrypt", "--keys", "keys")) {
		fmt.Fprintf(&csv, "p%d,d%d,%s\n", i, i%2, line)
		n, _ := new(big.Int).SetString(salaries[i], 10)
		want.Add(want, n)
	}
	if err := os.WriteFile(filepath.Join(u.dir, "payroll.csv"), []byte(csv.String()), 0o600); err != nil {
		t.Fatal(err)
	}
	u.mustSQL(t, `\copy payroll from payroll.csv csv`)

	expect(t, "the sum", u.reads(t, "SELECT he_sum(salary) FROM payroll"), want.String())
	expect(t, "the sum of two", u.reads(t, "SELECT he_add(a.salary, b.salary) FROM payroll a, payroll b WHERE a.name = 'p0' AND b.name = 'p5'"), "4199")
	expect(t, "no sum", u.mustSQL(t, "SELECT he_sum(salary) IS NULL FROM payroll WHERE name = 'nobody'"), "t\n")
	const totals = "SET miracledb.read = latest; SELECT * FROM totals ORDER BY 1"
	expect(t, "the view", u.reads(t, totals), viewTotals(salaries))

	// What changes in the table changes in the view, to the same bytes as a query gives.
	u.mustSQL(t, fmt.Sprintf("UPDATE payroll SET salary = '%s' WHERE name = 'p2'", u.encrypt(t, "keys", "sum", "17")))
	u.mustSQL(t, "UPDATE payroll SET department = 'd1' WHERE name = 'p0'; DELETE FROM payroll WHERE name = 'p1'; INSERT INTO payroll VALUES ('p6', 'd2', NULL)")
	expect(t, "the changed view", u.reads(t, totals), "d0|9223372036854775824|2\nd1|9223372036854780006|3\nd2||1")
	expect(t, "view and query", u.mustSQL(t, "SET miracledb.read = latest; SELECT count(*) FROM totals t JOIN (SELECT department, he_sum(salary) AS s FROM payroll GROUP BY 1) q "+
		"ON t.department = q.department AND encode(t.total, 'hex') IS NOT DISTINCT FROM encode(q.s, 'hex')"), "3\n")
	u.mustSQL(t, "DELETE FROM payroll")
	expect(t, "the empty view", u.mustSQL(t, "SET miracledb.read = latest; SELECT count(*) FROM totals"), "0\n")
}

func viewTotals(salaries []string) string {
	sums := [2]*big.Int{new(big.Int), new(big.Int)}
	for i, s := range salaries {
		n, _ := new(big.Int).SetString(s, 10)
		sums[i%2].Add(sums[i%2], n)
	}
	return fmt.Sprintf("d0|%s|3\nd1|%s|3", sums[0], sums[1])
}

func TestCompareCiphertext(t *testing.T) {
	u := newUser(t)
	spent := []int64{1200, 800, -5, 0, 9223372036854775807, -9223372036854775808}
	budget := []int64{1000, 800, 5, 0, -9223372036854775808, 9223372036854775807}
	texts := func(values []int64) (out []string) {
		for _, v := range values {
			out = append(out, strconv.FormatInt(v, 10))
		}
		return out
	}
	u.mustSQL(t, fmt.Sprintf("CREATE TABLE quarters (id int PRIMARY KEY, spent bytea, budget bytea); INSERT INTO quarters VALUES (1, '%s', '%s')",
		u.encrypt(t, "keys", "compare", texts(spent)...), u.encrypt(t, "keys", "compare", texts(budget)...)))
	expect(t, "he_lt", u.reads(t, "SELECT he_lt(spent, budget) FROM quarters"), "f\nf\nt\nf\nf\nt")
	expect(t, "he_eq", u.reads(t, "SELECT he_eq(spent, budget) FROM quarters"), "f\nt\nf\nt\nf\nf")
	expect(t, "values and result", u.reads(t, "SELECT id, spent, budget, he_lt(budget, spent) FROM quarters"),
		"1|1200|1000|t\n1|800|800|f\n1|-5|5|f\n1|0|0|f\n1|9223372036854775807|-9223372036854775808|t\n1|-9223372036854775808|9223372036854775807|f")
	expect(t, "one with many", u.reads(t, fmt.Sprintf("SELECT he_lt(spent, '%s') FROM quarters", u.encrypt(t, "keys", "compare", "800"))), "f\nf\nt\nt\nf\nt")
}

// TestFaultsAreTold: whatever is wrong has an error, on the server or when it is decrypted.
func TestFaultsAreTold(t *testing.T) {
	u := newUser(t)
	u.must(t, "", "he", "keygen", "--keys", "other")
	mine, others := u.encrypt(t, "keys", "sum", "1"), u.encrypt(t, "other", "sum", "2")
	column, otherColumn := u.encrypt(t, "keys", "compare", "1", "2"), u.encrypt(t, "other", "compare", "1", "2")
	for _, c := range []struct{ query, want string }{
		{"he_add('%s', '%s')|" + mine + "|" + others, "different keys"},
		{"he_lt('%s', '%s')|" + column + "|" + otherColumn, "different keys"},
		{"he_sum(v::bytea) FROM (VALUES ('%s'), ('%s')) t(v)|" + mine + "|" + others, "different keys"},
		{"he_lt('%s', '%s')|" + mine + "|" + column, "cannot compare a value for sums"},
		{"he_add('%s', '%s')|" + mine + "|" + column, "cannot add values for comparisons"},
		{"he_eq('%s', '%s')|" + column + "|" + u.encrypt(t, "keys", "compare", "1", "2", "3"), "cannot compare 2 values with 3"},
		{"he_add('%s', '%s')|" + mine + "|" + mine[:len(mine)-2], "not an encrypted value, or it is damaged"},
		{"he_add('%s', '%s')|" + mine + "|" + mine[:1000] + "0000" + mine[1004:], "not an encrypted value, or it is damaged"},
		{"he_key('%s')||", "not an encrypted value, or it is damaged"},
	} {
		parts := strings.Split(c.query, "|")
		args := []any{parts[1], parts[2]}[:strings.Count(parts[0], "%s")]
		if _, err := u.sql(t, "SELECT "+fmt.Sprintf(parts[0], args...)); err == nil || !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %.300v, want %q", parts[0], err, c.want)
		}
	}
	if out, err := u.miracledb(t, mine, "he", "decrypt", "--keys", "other"); err == nil || !strings.Contains(err.Error(), "not with this key") {
		t.Errorf("another key reads %q, %v", out, err)
	}
	if out, err := u.miracledb(t, mine[:len(mine)-40], "he", "decrypt", "--keys", "keys"); err == nil {
		t.Errorf("a part of a value reads %q", out)
	}
}
