apiVersion: v2
name: klamm
description: A log broker for Kafka clients
type: application
version: 0.7.0
# The node ids come from the label apps.kubernetes.io/pod-index.
kubeVersion: ">=1.28.0-0"
