apiVersion: v2
name: aether
description: A mesh of Aether nodes with stores, a broker, ledgers or a cached site
type: application
version: 0.2.0
appVersion: 0.2.0
kubeVersion: ">=1.28.0-0"
