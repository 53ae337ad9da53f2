apiVersion: v2
name: redoubt
description: A replicated cache and key-value store that speaks the Redis protocol
type: application
version: 0.5.0
appVersion: "0.12.0"
kubeVersion: ">=1.30.0-0" # the preStop hook sleeps, and the image has no shell to do that
