apiVersion: v2
name: keld
description: A Kafka-compatible event streaming platform
type: application
version: 0.1.0
appVersion: "0.1.0"
# Pods are told their number by a label since then.
kubeVersion: ">=1.28.0-0"
keywords: [kafka, streaming]
