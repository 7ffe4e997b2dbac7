// Package upgrade has the steps of a major upgrade that an ordinary rollout lacks, and its way back.
//
// A major upgrade replaces the writer, the instance that accepts writes. The new instance gets an upgraded copy of the data, and rejects
// clients until it is promoted. An ordinary rollout then adds the standbys. Instances are tagged with an app.UpgradeRole, so that the next
// apply can detect an interrupted upgrade. That apply finishes the upgrade if the new instance was promoted, and otherwise rolls it back.
package upgrade
