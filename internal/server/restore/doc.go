// Package restore takes, restores, clones, lists and prunes restore points. A restore point records what one App, or several that belong together,
// looked like at one moment: a snapshot of each volume, and the image of each App.
//
// All snapshots of a restore point have its name, and the same record in their description. The record lists the volumes, so a restore point
// that lacks one is recognized. Earlier releases wrote no record: the names of their snapshots have the App, its generation and its version.
//
// Restoring several volumes takes several requests. journal.go makes that all or nothing.
package restore
