// Package volume manages the custom volumes that contain the data of replicas: it creates, copies and deletes them, and gives
// package restore the snapshots of single volumes. It never starts or stops an instance.
package volume
