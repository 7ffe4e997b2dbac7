// Package transfer fills an empty folder from another folder or from a tar file, with owners, modes, links, extended attributes and times.
package transfer
