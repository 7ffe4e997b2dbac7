// Package follow implements the follow_tag argument, which updates a workload (an App or a stack) when its image tag moves to a new build. A build is
// one of the images that a tag has pointed to, identified by its digest.
//
// A refresh queries the registry and stores the result in a Record. A plan decides from that Record alone, because Terraform plans twice and the results
// must match. An update that needs the user's consent, such as a new major version, is held back with a warning.
//
// The same rules choose the build for an Inheritor: a new workload that starts on data that earlier instances have left behind.
package follow
