// Package upgrade implements major version upgrades of databases such as PostgreSQL: the steps that an ordinary rollout lacks, and their rollback.
//
// A major upgrade replaces the writer, the instance that accepts writes. A temporary helper instance converts a copy of the writer's data, first as
// a rehearsal while the old version still serves, and then again after the old instances have stopped. The new writer starts on the converted copy,
// and rejects clients until it is promoted. An ordinary rollout then adds the standbys.
//
// The old instances are "suspended" once they have stopped: they lose their addresses, and don't start again, even after a reboot.
//
// Instances are tagged with an app.UpgradeRole, so that the next apply can detect an interrupted upgrade. That apply finishes the upgrade if the new
// writer was promoted, and otherwise rolls it back.
package upgrade
