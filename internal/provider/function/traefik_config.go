package function

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math/big"
	"slices"
	"strconv"

	"github.com/hashicorp/terraform-plugin-framework/function"
	"github.com/hashicorp/terraform-plugin-framework/types"
	"github.com/hashicorp/terraform-plugin-go/tftypes"

	"github.com/homelabops/terraform-provider-homelabops/internal/stack/traefik"
)

// TraefikConfig implements provider::homelabops::traefik_config, which converts the Traefik labels of Compose services into YAML for Traefik's file
// provider. This file decodes the Terraform arguments; package traefik does the conversion.
//
// Package traefik returns ErrUnknownPort if it needs a port that the plan doesn't know yet. This file uses the same error for any unknown value, because
// the effect is the same: the function's result is unknown until the apply.
type TraefikConfig struct{}

// NewTraefikConfig returns the traefik_config function.
func NewTraefikConfig() function.Function { return TraefikConfig{} }

// Metadata implements function.Function.
func (TraefikConfig) Metadata(_ context.Context, _ function.MetadataRequest, resp *function.MetadataResponse) {
	resp.Name = "traefik_config"
}

// Definition implements function.Function.
func (TraefikConfig) Definition(_ context.Context, _ function.DefinitionRequest, resp *function.DefinitionResponse) {
	resp.Definition = function.Definition{
		Summary: "Turn Traefik's labels into a file for its file provider",
		MarkdownDescription: "Returns the routers, services and middlewares that the labels of stacks describe, as YAML. " +
			"If a label can't be translated, the function fails and names it. See [Traefik and its labels](../guides/domains.md#without-the-socket).",
		Parameters: []function.Parameter{
			function.DynamicParameter{
				Name: "stacks", AllowUnknownValues: true, // a plan knows the labels, but not the addresses
				MarkdownDescription: "The attribute `services` of each stack, by the name of the stack. Only `labels`, `host`, `instance` and `port` are read.",
			},
			function.BoolParameter{
				Name: "exposed_by_default", MarkdownDescription: "Whether a service with labels of Traefik is routed without `traefik.enable=true`.",
			},
		},
		Return: function.StringReturn{},
	}
}

// Run implements function.Function.
func (TraefikConfig) Run(ctx context.Context, req function.RunRequest, resp *function.RunResponse) {
	var (
		stacks  types.Dynamic
		exposed bool
	)
	resp.Error = req.Arguments.Get(ctx, &stacks, &exposed)
	if resp.Error != nil {
		return
	}

	text, err := traefikConfig(ctx, stacks, exposed)
	switch {
	case errors.Is(err, traefik.ErrUnknownPort):
		resp.Error = resp.Result.Set(ctx, types.StringUnknown())
	case err != nil:
		resp.Error = function.NewArgumentFuncError(0, err.Error())
	default:
		resp.Error = resp.Result.Set(ctx, text)
	}
}

// traefikConfig returns the YAML for argument, which maps the name of each stack to its attribute "services". The error is traefik.ErrUnknownPort if the
// result depends on a value that is not known yet.
func traefikConfig(ctx context.Context, argument types.Dynamic, exposed bool) (string, error) {
	value, err := argument.ToTerraformValue(ctx)
	if err != nil {
		return "", err
	}
	stacks, err := fieldsOf(value)
	if err != nil {
		return "", err
	}

	var all []traefik.Service
	for _, stack := range slices.Sorted(maps.Keys(stacks)) {
		services, err := fieldsOf(stacks[stack])
		if err != nil {
			return "", fmt.Errorf("stack %q: %w", stack, err)
		}
		for _, name := range slices.Sorted(maps.Keys(services)) {
			s := traefik.Service{Stack: stack, Name: name}
			if err := readService(services[name], &s); err != nil {
				return "", fmt.Errorf("%s: %w", s, err)
			}
			all = append(all, s)
		}
	}
	return traefik.Config(all, exposed)
}

// fieldsOf returns the elements of a map, or the attributes of an object.
func fieldsOf(value tftypes.Value) (fields map[string]tftypes.Value, err error) {
	if !value.IsKnown() {
		return nil, traefik.ErrUnknownPort
	}
	if value.IsNull() || value.As(&fields) != nil {
		return nil, errors.New("expected a map, as in { wiki = homelabops_stack.wiki.services }")
	}
	return fields, nil
}

// textOf converts a string, number or bool to text. It returns nil for null.
func textOf(value tftypes.Value) (*string, error) {
	var (
		text   string
		on     bool
		number big.Float
	)
	switch {
	case !value.IsKnown():
		return nil, traefik.ErrUnknownPort
	case value.IsNull():
		return nil, nil
	case value.As(&text) == nil:
		return &text, nil
	case value.As(&on) == nil:
		return new(strconv.FormatBool(on)), nil
	case value.As(&number) == nil:
		return new(number.Text('f', -1)), nil
	}
	return nil, errors.New("expected text")
}

// readService sets the labels, host and port of s from one element of a stack's attribute "services".
func readService(value tftypes.Value, s *traefik.Service) error {
	fields, err := fieldsOf(value)
	if err != nil {
		return err
	}

	if fields["labels"].IsNull() {
		return errors.New("it has no attribute labels. A stack from an earlier provider or an import gets it with its next change. " +
			`To make one without downtime, set follow_tags_retry = "labels" on the stack`)
	}
	labels, err := fieldsOf(fields["labels"])
	if err != nil {
		return fmt.Errorf("labels: %w", err)
	}
	s.Labels = map[string]*string{}
	for name, label := range labels {
		s.Labels[name], err = textOf(label)
		if err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}

	// Traefik reaches the service by its attribute "host", or else by "instance", or else as "<stack>-<service>".
	hostAttribute := "host"
	if fields[hostAttribute].IsNull() {
		hostAttribute = "instance"
	}
	host, err := textOf(fields[hostAttribute])
	if err != nil {
		return fmt.Errorf("%s: %w", hostAttribute, err)
	}
	s.Host = *cmp.Or(host, new(s.Stack+"-"+s.Name))

	// An unknown port is not an error here, because the labels may specify the port themselves.
	port, err := textOf(fields["port"])
	switch {
	case errors.Is(err, traefik.ErrUnknownPort):
		s.Port = traefik.UnknownPort
		return nil
	case port != nil:
		s.Port, err = strconv.Atoi(*port)
	}
	return err
}
