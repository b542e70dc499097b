"""LangGraph's store installs its schema, and stores, finds and deletes items."""
from langgraph.store.postgres import PostgresStore

with PostgresStore.from_conn_string("") as store:
    store.setup()
    store.put(("users", "a"), "food", {"likes": "soup"})
    store.put(("users", "b"), "food", {"likes": "rice"})
    print(store.get(("users", "a"), "food").value)
    print([item.namespace for item in store.search(("users",), filter={"likes": "rice"})])
    store.delete(("users", "a"), "food")
    print(store.list_namespaces(), store.list_namespaces(max_depth=1))
