"""Runs the files of scripts/deploy without a Docker engine or Kubernetes.

Read `image` (builds the image), `runtime` (runs a process in it), and then `compose` and `cluster`,
which play the parts of Docker Compose and Kubernetes that those files use.
"""
