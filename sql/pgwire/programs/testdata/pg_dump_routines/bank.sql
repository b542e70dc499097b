CREATE SCHEMA bank;
CREATE TYPE bank.street AS (name text, number int);
CREATE TYPE bank.address AS (street bank.street, city varchar(20));
CREATE FUNCTION bank.tidy(s text) RETURNS text LANGUAGE sql IMMUTABLE STRICT PARALLEL SAFE AS 'SELECT lower(s)';
CREATE TABLE bank.account (id int PRIMARY KEY, name text CHECK (bank.tidy(name) <> ''), home bank.address, balance int, flags bit(2),
  login text GENERATED ALWAYS AS (bank.tidy(name)) STORED);
CREATE INDEX ON bank.account (bank.tidy(name));
CREATE TABLE bank.entry (account int, amount int);
CREATE FUNCTION bank.richest(n int DEFAULT 1) RETURNS SETOF bank.account LANGUAGE sql STABLE SECURITY DEFINER SET search_path = bank, public ROWS 5
  AS 'SELECT * FROM account ORDER BY balance DESC LIMIT n';
REVOKE EXECUTE ON FUNCTION bank.richest FROM PUBLIC;
COMMENT ON FUNCTION bank.richest IS 'by balance';
CREATE PROCEDURE bank.deposit(target int, amount int DEFAULT 5) LANGUAGE sql AS 'UPDATE bank.account SET balance = balance + amount WHERE id = target';
CREATE FUNCTION bank.plus(bigint, int) RETURNS bigint LANGUAGE sql IMMUTABLE AS 'SELECT $1 + $2';
CREATE AGGREGATE bank.total(int) (SFUNC = bank.plus, STYPE = bigint, INITCOND = '0');
CREATE FUNCTION bank.book() RETURNS trigger LANGUAGE plpgsql AS $$
BEGIN
  INSERT INTO bank.entry VALUES (NEW.id, NEW.balance - OLD.balance);
  RETURN NULL;
END $$;
CREATE TRIGGER booked AFTER UPDATE OF balance ON bank.account FOR EACH ROW WHEN (OLD.balance <> NEW.balance) EXECUTE FUNCTION bank.book('it''s');
CREATE TRIGGER closed AFTER DELETE ON bank.account REFERENCING OLD TABLE AS gone EXECUTE FUNCTION bank.book();
CREATE CONSTRAINT TRIGGER later AFTER DELETE ON bank.entry INITIALLY DEFERRED FOR EACH ROW EXECUTE FUNCTION bank.book();
ALTER TABLE bank.account DISABLE TRIGGER closed;
COMMENT ON TRIGGER booked ON bank.account IS 'the ledger';
INSERT INTO bank.account VALUES (1, 'Main', (('High Street', 1), 'Leeds'), 0, '10');
CALL bank.deposit(1, 20);
