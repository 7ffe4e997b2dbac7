// Package generic has the App types that run any image: generic-stateless, generic-stateful, and web-app, which is
// generic-stateful with defaults.
package generic
