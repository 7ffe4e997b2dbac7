// Package stack turns a Compose project, the arguments of its resource and what was observed into the requests of a group. It knows nothing of
// Terraform, and changes nothing on the server.
//
// The name of a file begins with its step. No step changes the result of an earlier one.
//
//	observe   Observe reads the services in a refresh.
//	load      Load reads the Compose files into a Draft.
//	plan      Draft.Plan returns the Change, without I/O. It has all values that Terraform shows.
//	read      A reader asks the server and the registries, and returns the facts.
//	request   facts.requests returns the requests, without I/O.
//	check     The checks look for reasons to refuse them. Package dataloss judges each changed mount.
//	forecast  Work.Forecast adds the warnings that only a plan has.
//
// Change.Inspect takes the steps read, request and check, for a plan and for an apply. Package operation carries out the Work that it returns.
// The files that begin with "stored" have the record of a service.
package stack
