CREATE TABLE orders (id bigserial PRIMARY KEY, country text NOT NULL, amount numeric(10, 2) NOT NULL);
INSERT INTO orders (country, amount) VALUES ('DE', 20), ('DE', 12.50), ('FR', 8);
