CREATE ROLE customers;
CREATE ROLE ann LOGIN PASSWORD 'ann-example' IN ROLE customers;
CREATE ROLE bob LOGIN PASSWORD 'bob-example' IN ROLE customers;

CREATE TABLE products (name text PRIMARY KEY, price numeric(8,2) NOT NULL);
INSERT INTO products VALUES ('Coffee', 3.20), ('Tea', 2.50), ('Cake', 4.10);

CREATE TABLE orders (
  id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
  customer text NOT NULL,
  product text NOT NULL REFERENCES products
);
ALTER TABLE orders ENABLE ROW LEVEL SECURITY;
CREATE POLICY own ON orders USING (customer = current_user);

GRANT SELECT ON products TO customers;
GRANT SELECT, INSERT, DELETE ON orders TO customers;
