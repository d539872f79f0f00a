apiVersion: v2
name: playmark
description: One region of Playmark, which remembers where viewers stopped.
type: application
version: 0.1.0
appVersion: 0.1.0
# Pods need the pod-index label.
kubeVersion: ">=1.28.0-0"
