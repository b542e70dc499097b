package simulation

import (
	"fmt"
	"slices"
	"strconv"
)

// nextBalance is a volatile function that reads the table which its statement writes, both whole and in the order of the key.
const nextBalance = `CREATE FUNCTION next_balance(wanted int) RETURNS int LANGUAGE plpgsql AS $$BEGIN
	RETURN ((SELECT count(*) + coalesce(sum(balance), 0) FROM accounts WHERE team = wanted)
		+ coalesce((SELECT id FROM accounts WHERE id >= wanted ORDER BY id LIMIT 1), 0)) % 50;
END$$`

// tally writes accounts whose balances each depend on the rows before them. Between two such statements it rolls a third one and a
// deletion back. With small-transactions, the rows that are read and those that are undone lie partly on disk.
func (s *source) tally(first, count, shift int) change {
	undone := change{
		sql: fmt.Sprintf("SAVEPOINT tally; DELETE FROM accounts WHERE team = %d; SELECT id FROM accounts ORDER BY id LIMIT 1; %s; ROLLBACK TO tally",
			shift%teams, tallied(first+shift, count).sql),
		effect: func(*world) {},
	}
	return together([]change{tallied(first, count), undone, tallied(first+count/2, shift)})
}

func tallied(first, count int) change {
	return change{
		sql: fmt.Sprintf("INSERT INTO accounts (id, team, balance) SELECT i, i %% %[1]d, next_balance(i %% %[1]d) FROM generate_series(%d, %d) i "+
			"ON CONFLICT (id) DO UPDATE SET team = excluded.team, balance = excluded.balance, note = NULL", teams, first, first+count-1),
		effect: func(w *world) {
			for i := first; i < first+count; i++ {
				id, team := strconv.Itoa(i), strconv.Itoa(i%teams)
				w.of("accounts")[id] = row{"id": id, "team": team, "balance": strconv.Itoa(w.nextBalance(i % teams))}
			}
		},
	}
}

func (w *world) nextBalance(wanted int) (sum int) {
	var ids []int
	for _, r := range w.of("accounts") {
		if id, _ := strconv.Atoi(r["id"]); id >= wanted {
			ids = append(ids, id)
		}
		if r["team"] == strconv.Itoa(wanted) {
			balance, _ := strconv.Atoi(r["balance"]) // NULL counts as 0.
			sum += 1 + balance
		}
	}
	if len(ids) > 0 {
		sum += slices.Min(ids)
	}
	return sum % 50
}
