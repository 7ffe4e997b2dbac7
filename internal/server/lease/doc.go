// Package lease locks an App, so that only one run at a time changes it, across processes and machines.
//
// Each run that locks an App gets a numbered term. The term is stored as an Incus profile that only this run updates. The run with the
// highest number has the lock until its term expires or is released.
//
// A run takes the lock by creating the profile of the next term. If several runs create the same profile, exactly one succeeds, even
// through different cluster members. An update with an ETag doesn't guarantee that.
//
// A term is identified by its number and its holder, because the numbers start at 1 again after the App was deleted.
package lease
