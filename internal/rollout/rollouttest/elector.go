package rollouttest

import (
	"context"
	"errors"

	"github.com/homelabops/terraform-provider-homelabops/internal/renderer"
)

// This file implements renderer.Elector for the simulated Database, so that an apply starts its stopped members as it does those of PostgreSQL.

// LacksLeader implements renderer.Elector. The simulated servers always elect a writer by themselves.
func (*Database) LacksLeader(context.Context, renderer.Cluster) (lacks bool, last string) {
	return false, ""
}

// Elect implements renderer.Elector.
func (*Database) Elect(context.Context, renderer.Cluster, renderer.Election) (renderer.Elected, error) {
	return renderer.Elected{}, errors.New("the simulated database needs no election")
}

// EndElection implements renderer.Elector.
func (*Database) EndElection(context.Context, renderer.Cluster) error { return nil }
