// Package rollouttest simulates Apps for tests of the rollout engine. Sim connects an engine to an in-memory Incus server, provides App types that
// behave like real software, and records broken invariants as violations. Run it in a testing/synctest bubble, so that waiting takes no time.
package rollouttest
