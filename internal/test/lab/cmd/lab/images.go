//go:build linux

package main

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/image"
	"github.com/homelabops/terraform-provider-homelabops/internal/test/lab/registry"
)

// images runs `lab image`.
func images(ctx context.Context, dir string, names []string) error {
	if slices.Equal(names, []string{"build"}) {
		if pattern := os.Getenv("HOMELABOPS_IMAGES"); pattern != "" {
			return image.Builder{Log: os.Stderr}.BuildMatching(ctx, pattern)
		}
		return image.Builder{Log: os.Stderr}.BuildAll(ctx)
	}
	if slices.Equal(names, []string{"official"}) {
		for _, recipe := range slices.DeleteFunc(image.Officials(), image.Recipe.OnRequest) {
			if _, err := (image.Builder{Log: os.Stderr}).Build(ctx, recipe); err != nil {
				return err
			}
		}
		return nil
	}
	if slices.Equal(names, []string{"incus7"}) {
		recipe := image.Incus7()
		if os.Getenv("INCUS") == "newest" {
			recipe = image.IncusNewest()
		}
		built, err := image.Builder{Log: os.Stderr}.Build(ctx, recipe)
		if err == nil {
			fmt.Println(built.Rootfs)
		}
		return err
	}
	up, err := lab.Open(dir)
	if err != nil {
		return err
	}
	for _, name := range names {
		if err := up.Import(ctx, name, os.Stderr); err != nil {
			return err
		}
	}
	if len(names) > 0 {
		return nil
	}
	present, err := up.Images(ctx)
	if err != nil {
		return err
	}
	for _, info := range present {
		fmt.Printf("%s  %3d MB  %s\n", info.Fingerprint[:12], info.Size>>20, strings.Join(info.Aliases, ", "))
	}
	for _, recipe := range image.Recipes() {
		missing := !slices.ContainsFunc(present, func(info lab.ImageInfo) bool { return slices.Contains(info.Aliases, recipe.Alias()) })
		if missing {
			fmt.Printf("%-12s  not imported   %s\n", "", recipe.Alias())
		}
	}
	return nil
}

// serveRegistry runs `lab registry`, which serves the official images in the cache. login is "USER:PASSWORD", or empty.
func serveRegistry(address, login string) error {
	offered := officialImages()
	offered.Username, offered.Password, _ = strings.Cut(login, ":")
	return http.ListenAndServe(address, offered)
}

// movingTags are those of examples/home-server, with the releases that they stand for.
var movingTags = map[string]string{
	"vaultwarden/server:latest":  "vaultwarden/server:1.37.5",
	"jellyfin/jellyfin:latest":   "jellyfin/jellyfin:10.11.11",
	"miniflux/miniflux:latest":   "miniflux/miniflux:2.3.6",
	"library/postgres:17-trixie": "library/postgres:17.6",
	"library/caddy:2":            "library/caddy:2.11.2",
}

func officialImages() registry.Registry {
	offered := registry.Registry{Images: map[string]string{}}
	for _, recipe := range image.Officials() {
		official, directory := recipe.Official, image.Builder{}.Directory(recipe)
		offered.Images[official.Repository+":"+official.Tag] = directory
		for tag := range official.Releases {
			offered.Images[official.Repository+":"+tag] = filepath.Join(directory, tag)
		}
	}
	for moving, release := range movingTags {
		offered.Images[moving] = offered.Images[release]
	}
	return offered
}
