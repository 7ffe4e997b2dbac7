// Package rollouttest simulates Apps for tests of the engine. Sim connects an engine to an in-memory Incus server, provides App types that
// behave like real software, and reports broken invariants. Run it in a testing/synctest bubble, so that waiting takes no time.
package rollouttest
