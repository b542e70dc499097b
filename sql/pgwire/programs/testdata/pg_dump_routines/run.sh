# Functions, triggers and composite types are dumped as PostgreSQL dumps them, and work after a restore.
dump() { pg_dump --no-owner "$@" | grep -v -e '^--' -e '^$' -e 'restrict '; }
psql -qX -v ON_ERROR_STOP=1 -f bank.sql
dump | tee first.sql
createdb restored
psql -qX -v ON_ERROR_STOP=1 -d restored -f first.sql >/dev/null
dump restored | diff first.sql -
psql -XAt -d restored -c "call bank.deposit(1)" -c 'select * from bank.richest()' -c 'select bank.total(amount) from bank.entry' -c '\df bank.*'
dropdb restored

# Unquoted bodies are spelled otherwise than by PostgreSQL, but must come after what they use.
createdb first
createdb second
psql -qX -v ON_ERROR_STOP=1 -d first -f unquoted.sql
dump first | tee unquoted.dump | psql -qX -v ON_ERROR_STOP=1 -d second >/dev/null
dump second | diff unquoted.dump -
psql -XAt -d second -c 'call a_put(1)' -c 'call a_put(1)' -c 'select b_total()' -c 'update z set n = n' -c 'select *, g(1) from v' \
  -c "select count(*) from pg_depend where refobjid = 'z_pkey'::regclass and deptype = 'n'"
dropdb first
dropdb second
