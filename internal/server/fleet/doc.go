// Package fleet describes the server for placement decisions: its nodes, mode, manager and storage pools.
package fleet
