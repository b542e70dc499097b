-- Tables with several columns that a value without a name could belong to.
CREATE TYPE severity AS ENUM ('minor', 'major');
CREATE TABLE departments (id int PRIMARY KEY, name text, budget int);
CREATE TABLE employees (id int PRIMARY KEY, name text, salary int, department_id int REFERENCES departments);
CREATE TABLE products (id int PRIMARY KEY, name text, price int, stock int);
CREATE TABLE customers (id int PRIMARY KEY, name text, created_at date);
CREATE TABLE orders (id int PRIMARY KEY, customer_id int REFERENCES customers, order_date date);
CREATE TABLE tickets (id int PRIMARY KEY, title text, priority text, severity severity);
INSERT INTO departments VALUES (1, 'Sales', 500), (2, 'Research', 800);
INSERT INTO employees VALUES (1, 'Ann', 900, 1), (2, 'Bob', 500, 1), (3, 'Cay', 400, 2);
INSERT INTO products VALUES (1, 'Pen', 2, 70), (2, 'Desk', 200, 3), (3, 'Lamp', 30, 9);
INSERT INTO customers VALUES (1, 'Ada', '2020-01-01'), (2, 'Ben', '2024-03-05');
INSERT INTO orders VALUES (1, 1, '2024-01-05'), (2, 1, '2024-03-09'), (3, 2, '2024-04-01');
INSERT INTO tickets VALUES (1, 'Crash', 'high', 'major'), (2, 'Typo', 'low', 'minor'), (3, 'Lag', 'medium', 'minor');
