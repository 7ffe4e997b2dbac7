// Package version parses versions and image references, and classifies version changes by the rules of the software. It does no I/O.
package version
