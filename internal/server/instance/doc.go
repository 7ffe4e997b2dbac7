// Package instance provides idempotent operations on a single Incus instance: create, start, stop, rename, tag and delete.
package instance
