apiVersion: v2
name: aether
description: A mesh of Aether nodes with stores, a broker, ledgers or a cached site
type: application
version: 0.1.2
appVersion: 0.1.2
kubeVersion: ">=1.28.0-0"
