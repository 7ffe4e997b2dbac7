package registry

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strconv"
	"strings"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"github.com/homelabops/terraform-provider-homelabops/internal/app"
)

// manifest is the manifest of an image, or an index of manifests.
type manifest struct {
	Manifests []descriptor
	Config    descriptor
	Layers    []descriptor
}

type descriptor struct {
	MediaType string
	Digest    string
	Platform  *v1.Platform
}

// configFile holds the fields of v1.ConfigFile that this package needs. That type can't be used, because some builders write dates that it can't parse.
type configFile struct {
	v1.Platform
	Config  containerConfig
	Created any
}

// containerConfig extends v1.Config with the health check's StartInterval, which Docker 25 added.
type containerConfig struct {
	v1.Config
	Healthcheck *struct {
		v1.HealthConfig
		StartInterval time.Duration
	} `json:"Healthcheck"`
}

// config downloads the manifest and the configuration of an image. If the reference names a multi-architecture index, the result has the digest of the
// index, and the configuration of the image for the first of architectures.
func (s *session) config(ctx context.Context, reference string, architectures []string) (*app.ImageConfig, error) {
	var m manifest
	digest, err := s.read(ctx, "manifests", reference, &m)
	if err != nil {
		return nil, err
	}
	if len(m.Manifests) > 0 {
		chosen, err := selectImage(m.Manifests, architectures)
		if err != nil {
			return nil, err
		}
		m = manifest{}
		if _, err := s.read(ctx, "manifests", chosen, &m); err != nil {
			return nil, err
		}
	}

	if !digestPattern.MatchString(m.Config.Digest) {
		return nil, fmt.Errorf("%w: its manifest names no configuration", ErrInvalid)
	}
	var file configFile
	if _, err := s.read(ctx, "blobs", m.Config.Digest, &file); err != nil {
		return nil, err
	}
	if err := checkPlatform(file.Platform, architectures); err != nil {
		return nil, err
	}

	config := toImageConfig(file.Config)
	config.Digest = digest
	if created, err := time.Parse(time.RFC3339, fmt.Sprint(file.Created)); err == nil { // an invalid date counts as unknown
		config.Created = created.UTC()
	}
	for _, layer := range m.Layers {
		config.Layers = append(config.Layers, layer.Digest)
		// "Odd" means Docker's unofficial media type for zstd, as opposed to the one in the OCI standard.
		config.HasOddZstd = config.HasOddZstd || layer.MediaType == "application/vnd.docker.image.rootfs.diff.tar.zstd"
	}
	return config, nil
}

// toImageConfig converts a configuration, interpreting it as Docker does in mergeAndVerifyConfig.
func toImageConfig(c containerConfig) *app.ImageConfig {
	config := &app.ImageConfig{
		Entrypoint: c.Entrypoint, Command: c.Cmd, Env: map[string]string{}, User: c.User, WorkingDir: c.WorkingDir, StopSignal: c.StopSignal,
		Health: healthOf(c), Labels: c.Labels,
	}
	if slices.Equal(c.Entrypoint, []string{""}) { // this value clears the entrypoint of the base image
		config.Entrypoint = nil
	}

	for _, variable := range c.Env {
		name, value, hasValue := strings.Cut(variable, "=")
		if hasValue {
			config.Env[name] = value
		}
		if !hasValue || strings.ContainsAny(variable, "\r\n") { // Docker accepts such an entry, but Incus rejects it
			config.OddVariables = append(config.OddVariables, name)
		}
	}

	for exposed := range c.ExposedPorts {
		ports, protocol, _ := strings.Cut(strings.ToLower(exposed), "/")
		first, _, _ := strings.Cut(ports, "-") // Docker writes each port of a range, but other builders don't
		if port, err := strconv.ParseUint(first, 10, 16); err == nil && port > 0 && (protocol == "" || protocol == "tcp") {
			config.TCPPorts = append(config.TCPPorts, int(port))
		}
	}
	for volume := range c.Volumes {
		config.Volumes = append(config.Volumes, path.Join("/", volume))
	}

	slices.Sort(config.TCPPorts)
	slices.Sort(config.Volumes)
	config.TCPPorts, config.Volumes = slices.Compact(config.TCPPorts), slices.Compact(config.Volumes)
	return config
}

// healthOf converts the image's HEALTHCHECK. It returns nil if there is none, or if it is disabled.
func healthOf(c containerConfig) *app.ImageHealth {
	if c.Healthcheck == nil || len(c.Healthcheck.Test) < 2 {
		return nil
	}
	health := &app.ImageHealth{Command: c.Healthcheck.Test[1:], Timeout: max(c.Healthcheck.Timeout, 0)}
	health.Timing = app.Timing{
		Interval: max(c.Healthcheck.Interval, 0), Retries: min(max(c.Healthcheck.Retries, 0), 1000), StartPeriod: max(c.Healthcheck.StartPeriod, 0),
		StartInterval: max(c.Healthcheck.StartInterval, 0),
	}

	switch c.Healthcheck.Test[0] {
	case "CMD":
	case "CMD-SHELL":
		shell := c.Shell
		if len(shell) == 0 {
			shell = []string{"/bin/sh", "-c"}
		}
		health.Command = slices.Concat(shell, health.Command)
	default:
		return nil
	}
	return health
}
