// Package inventory reads Apps from the server: replicas, instances, endpoints, and the progress of a rollout. It never changes them.
package inventory
