# The Taskraft worker on this machine, read by taskraft-worker.service.
#
# Before the first start:
#
#   1. Make a token on a machine with a master, and copy it to the machines with workers:
#        taskraft token create workers --may work --out worker.token --config /etc/taskraft/master.yaml
#        install -g taskraft-worker -m 640 worker.token /etc/taskraft/worker.token
#   2. Set masters and allow_commands below.
#   3. Start it: systemctl enable --now taskraft-worker

token_file: /etc/taskraft/worker.token

# gRPC addresses of masters. One that answers is enough.
# masters: [10.0.0.1:7400, 10.0.0.2:7400, 10.0.0.3:7400]

worker:
  queues: [default]
  slots: 8
  # The programs that tasks may run here, as the user taskraft-worker.
  # allow_commands: [gzip, sha256sum]

  # Each program runs in a sandbox, in which it cannot read the token. The service sets this too.
  confine: true
  # The files that programs need, besides the system's and their own temporary directory.
  # allow_read: [/srv/sources]
  # allow_write: [/var/lib/taskraft-worker]

  # With this, programs leave no process behind.
  # cgroup: true
