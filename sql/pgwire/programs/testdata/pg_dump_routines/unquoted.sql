CREATE TABLE z (id int PRIMARY KEY, n int);
CREATE SEQUENCE y;
CREATE TRIGGER quiet BEFORE UPDATE ON z FOR EACH ROW EXECUTE FUNCTION suppress_redundant_updates_trigger();
CREATE AGGREGATE product(numeric) (SFUNC = numeric_mul, STYPE = numeric);
CREATE FUNCTION x_next() RETURNS int RETURN nextval('y');
CREATE PROCEDURE a_put(k int) BEGIN ATOMIC INSERT INTO z VALUES (k, x_next()) ON CONFLICT (id) DO UPDATE SET n = excluded.n; END;
CREATE FUNCTION b_total() RETURNS numeric RETURN (SELECT n + product(n) FROM z GROUP BY id);

-- A later overload fits better, but is not the one that was meant.
CREATE FUNCTION f(bigint) RETURNS int IMMUTABLE RETURN 1;
CREATE VIEW v AS SELECT f(id + 1), f('1') AS literal FROM z;
CREATE FUNCTION g(n int) RETURNS int RETURN f(n);
CREATE FUNCTION f(int) RETURNS int IMMUTABLE RETURN 2;
CREATE TABLE child (id int REFERENCES z);
