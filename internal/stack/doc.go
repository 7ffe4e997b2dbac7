// Package stack plans changes to a stack, which is a Compose project deployed on Incus. Each Compose service becomes an App: one image with
// replicas, each of which is an Incus instance. From the Compose files, the arguments of the homelabops_stack resource and the observed state,
// the package builds one request per service for the rollout engine (package rollout). It does not depend on Terraform, and it changes nothing
// on the server.
//
// The name of each file begins with the step that it belongs to. No step modifies the result of an earlier one.
//
//	observe   Observe reads the existing services during a refresh.
//	load      Load reads the Compose files into a Draft.
//	plan      Draft.Plan computes the Change, without I/O. The Change contains all values that Terraform shows.
//	read      A reader queries the server and the image registries, and returns the results as type facts.
//	request   facts.requests builds the requests for the rollout engine, without I/O.
//	check     The checks reject requests that are unsafe. Package dataloss evaluates each changed mount.
//	forecast  Work.Forecast adds the warnings that are only shown in a plan.
//
// Change.Inspect runs the steps read, request and check, both for a plan and for an apply. Package operation carries out the Work that it
// returns. The files whose names begin with "stored" define the record that is saved on the instances of each service.
//
// A few terms are used throughout the package:
//
//   - The provider "adopts" a folder of the server (argument adopt_folders) by copying it into a volume, which is then mounted instead.
//   - "Shared storage" (argument shared_storage) is a directory or an NFS export that all cluster nodes can reach. A Compose volume is either
//     a folder there, or a "local" Incus volume.
//   - A "restore point" holds the images and volume snapshots of the stack at one moment, so that an update can be rolled back with its data.
//   - A "build" is one specific image, identified by its digest, to which a tag has pointed.
package stack
