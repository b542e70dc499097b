"""DBOS installs its schema, runs a workflow once for each id, and delivers a message."""
import os

from dbos import DBOS, SetWorkflowID

url = "postgresql://{PGUSER}@{PGHOST}:{PGPORT}/{PGDATABASE}".format(**os.environ)
DBOS(config={"name": "work", "system_database_url": url, "run_admin_server": False, "log_level": "WARNING"})


@DBOS.step()
def double(n):
    print("step", n)
    return 2 * n


@DBOS.workflow()
def twice(n):
    return double(double(n))


@DBOS.workflow()
def listen():
    return DBOS.recv(timeout_seconds=120)


DBOS.launch()
for _ in range(2):
    with SetWorkflowID("once"):
        print(twice(1))
waiting = DBOS.start_workflow(listen)
DBOS.send(waiting.workflow_id, "hello")
print(waiting.get_result())
print(DBOS.register_queue("later").enqueue(twice, 5).get_result())
print([w.status for w in DBOS.list_workflows()])
DBOS.destroy()
