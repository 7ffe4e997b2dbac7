// Package follow implements the argument follow_tag. A refresh asks the registry and stores the answer in a Record. A plan decides from
// that Record alone, because Terraform plans twice and the results must match.
//
// The same rules choose the build of a Inheritor, which starts on data that has outlived its instances.
package follow
