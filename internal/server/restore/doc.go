// Package restore takes, restores, clones, lists and prunes restore points. A restore point records the state of one App, or of several Apps that
// belong together, at one moment: a snapshot of each volume, and the image of each App. An update takes a restore point so that a rollback can undo
// its changes to the data. The user can also return to a restore point later, by setting restore_point.
//
// The owner of a restore point is an App or a stack. The restore points of an App also cover its owned upstreams, which are the Apps that it depends
// on and has marked with restore = true, such as its database.
//
// All snapshots of a restore point are named after it, and carry the same JSON record in their description. The record lists the volumes, so a
// missing snapshot can be detected. Earlier releases wrote no record, and only put the App, its generation and its version into the name. A snapshot
// may also be stored on a spare: a separate volume that is kept only for its snapshots, on pools such as ZFS.
//
// Apps that are stopped together for one restore point, such as those of a stack, have a "joint" rollout and restore point. Otherwise the replicas of
// an App are updated and snapshotted one by one. A generation is a number that grows each time an App's instances are replaced, and a tag is an Incus
// configuration key that the provider sets.
//
// Restoring several volumes takes several requests. A journal, which is stored in a tag of an instance, makes sure that either all volumes are
// restored or none, even if the apply is interrupted; see journal.go.
package restore
