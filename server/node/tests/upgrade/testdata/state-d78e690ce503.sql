-- Release d78e690ce503 ran this with --memory 128MiB, and was stopped. The state of the last two views is on disk.
CREATE TABLE e (id int, k text, at timestamptz) WITH (append_only, partitions = 1, event_time = 'at', watermark = '1 second');
CREATE TABLE names (k text PRIMARY KEY, name text);
INSERT INTO names VALUES ('a', 'ann');
CREATE MATERIALIZED VIEW windows WITH (emit = 'on_window_close') AS
  SELECT k, window_start, count(*) AS n, count(DISTINCT id % 2) AS kinds FROM tumble(e, at, '1 hour') GROUP BY 1, 2;
CREATE MATERIALIZED VIEW sessions WITH (emit = 'on_window_close') AS
  SELECT k, window_start, window_end, count(*) AS n FROM session(e, at, '1 hour', k) GROUP BY 1, 2, 3;
CREATE MATERIALIZED VIEW pairs WITH (emit = 'on_window_close') AS
  SELECT a.id, b.id AS later FROM e a LEFT JOIN e b ON a.k = b.k AND b.at BETWEEN a.at + interval '1 second' AND a.at + interval '15 minutes';
CREATE MATERIALIZED VIEW firsts WITH (emit = 'on_window_close') AS SELECT id FROM deduplicate(e, at, '1 hour', k);
CREATE MATERIALIZED VIEW rises WITH (emit = 'on_window_close') AS
  SELECT * FROM e MATCH_RECOGNIZE (PARTITION BY k ORDER BY at MEASURES c.id AS id PATTERN (a b c) WITHIN INTERVAL '1' HOUR DEFINE c AS id > a.id);
CREATE MATERIALIZED VIEW recent AS SELECT count(*) AS n FROM e WHERE at > now() - interval '36500 days';
CREATE MATERIALIZED VIEW named AS SELECT id, name FROM e JOIN lookup(names) USING (k);
INSERT INTO e VALUES (1, 'a', '2026-01-01 00:10Z'), (2, 'b', '2026-01-01 00:11Z'), (3, 'a', '2026-01-01 00:20Z');
-- This event is late. A view that was computed again would count it.
INSERT INTO e VALUES (4, 'b', '2025-12-31 20:00Z');
UPDATE names SET name = 'anna';
CREATE TABLE wide (id int PRIMARY KEY, k int);
CREATE MATERIALIZED VIEW grouped AS SELECT n, count(*) FROM (SELECT count(*) AS n FROM wide GROUP BY repeat('x', 4500) || k) x GROUP BY 1;
CREATE MATERIALIZED VIEW joined AS
  SELECT count(*) FROM wide a JOIN wide b ON repeat('x', 2500) || a.k = repeat('x', 2500) || b.id;
SELECT format('INSERT INTO wide SELECT g, g FROM generate_series(%s, %s) g', n + 1, n + 100), 'SELECT FROM joined, grouped' FROM generate_series(0, 4900, 100) n \gexec
