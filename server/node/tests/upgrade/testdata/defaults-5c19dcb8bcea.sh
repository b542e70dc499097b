# Release 5c19dcb8bcea ran this against an empty directory, and was stopped. $KAFKA and psql's variables name its listeners.
send() { kcat -P -b "$KAFKA" -K '|' -Z -t "$@"; }
psql -c "CREATE TABLE e (ts timestamptz) WITH (append_only, partitions = 2, event_time = 'ts', watermark = '1 second')" \
  -c "CREATE MATERIALIZED VIEW minutes WITH (emit = 'on_window_close') AS SELECT window_start, count(*) AS n FROM tumble(e, ts, '1 minute') GROUP BY 1" \
  -c "CREATE TABLE t (id int PRIMARY KEY)" -c "CREATE USER old" -c "ALTER ROLE old SET miracledb.read = independent" -c "GRANT SELECT ON t TO old"
printf '|{"ts": "2026-01-01 00:0%s:30Z"}\n' 0 1 2 | send e -p 0
sleep 5 # Partition 1 counts as silent, so two windows close, and its first event is late.
printf '|{"ts": "2026-01-01 00:00:40Z"}\n' | send e -p 1
printf '\001\001\001\001|{"id": 16843009}\n1234|{}\n77|{}\n1234|\n' | send t
sleep 1
