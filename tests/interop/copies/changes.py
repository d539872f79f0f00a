"""Compares the copies of docs/examples with the node, after the copying processes were killed.

Viewers watch, mark and delete titles, and erase and close profiles. Meanwhile the copying processes and the
node are killed at random moments. In the end the copies must be equal to the node's own exports.
"""
from copiers import act, exported, restart_ended, rng, start_copiers, wait_until_equal
from servers import Node, create_key

ACTIONS = 2_000
KILLS = 30

copy_key = create_key("copy", "events", "read")
node = Node(key_file=create_key("service", "play", "read", "write"))
copiers = start_copiers(node.url, copy_key)
for number in range(ACTIONS):
    act(node)
    if rng.random() < KILLS / ACTIONS:
        victim = rng.choice([*copiers, node])
        victim.kill()
        victim.start()
    restart_ended(copiers)

wait_until_equal(node, copiers)
assert exported(node), "the node has accepted no action"
print(f"{len(exported(node))} resume points are equal in the node, PostgreSQL and NATS")
