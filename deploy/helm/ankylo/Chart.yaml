apiVersion: v2
name: ankylo
description: A distributed key-value database
type: application
version: 0.7.0
appVersion: 0.7.0
kubeVersion: ">=1.30.0-0"
