-- Few rows, chosen so that a careless reading gives another answer.
CREATE TYPE mood AS ENUM ('happy', 'sad');
CREATE TABLE customers (id int PRIMARY KEY, name text, city text, email text, birth_date date);
CREATE TABLE products (id int PRIMARY KEY, title text);
CREATE TABLE orders (id int PRIMARY KEY, customer_id int REFERENCES customers, product_id int REFERENCES products, price int, quantity int, status text, mood mood, placed date);
INSERT INTO customers VALUES (1, 'Ada', 'Bonn', 'ada@example.com', '1990-01-01'), (2, 'Ben', 'BONN', NULL, '1980-01-01'), (3, 'Cem', 'bonn ', NULL, '1970-01-01'), (4, 'Dee', 'Linz', NULL, '2024-01-01');
INSERT INTO products VALUES (1, 'Lamp'), (2, 'Desk');
INSERT INTO orders VALUES (1, 1, 1, 10, 1, 'open', 'sad', '2024-01-05'), (2, 1, 1, 20, 5, 'paid', 'happy', '2024-02-01'), (3, 2, 2, 45, 2, 'paid', 'happy', '2025-02-09'), (4, 4, 2, 30, 1, 'paid', NULL, '2025-03-01');
