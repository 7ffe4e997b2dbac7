# Builds a release in the format of the Terraform and OpenTofu registries. `make release` and `make release-check` use this file.
version: 2
project_name: terraform-provider-homelabops
before:
  hooks: [tools/launcher --all, "tools/release/assets {{ .Version }}"]
builds:
  - env: [CGO_ENABLED=0]
    mod_timestamp: "{{ .CommitTimestamp }}"
    flags: [-trimpath]
    ldflags: ["-s -w -X main.version={{ .Version }}"]
    targets: [linux_amd64, linux_arm64, darwin_amd64, darwin_arm64, windows_amd64, windows_arm64, freebsd_amd64, freebsd_arm64]
    binary: "{{ .ProjectName }}_v{{ .Version }}"
archives:
  - id: archives
    formats: [zip]
    name_template: "{{ .ProjectName }}_{{ .Version }}_{{ .Os }}_{{ .Arch }}"
sboms:
  - artifacts: archive
    args: [--quiet, "$artifact", --output, "spdx-json=$document"]
    env: [SYFT_CHECK_FOR_APP_UPDATE=false]
checksum:
  ids: [archives] # the registries expect only the archives and the manifest
  extra_files:
    - glob: terraform-registry-manifest.json
      name_template: "{{ .ProjectName }}_{{ .Version }}_manifest.json"
  name_template: "{{ .ProjectName }}_{{ .Version }}_SHA256SUMS"
  algorithm: sha256
signs:
  - artifacts: checksum
    args: [--batch, --local-user, "{{ .Env.GPG_FINGERPRINT }}", --output, "${signature}", --detach-sign, "${artifact}"]
snapshot:
  version_template: 0.0.1 # without a suffix, because `terraform init` doesn't select a prerelease
release:
  prerelease: auto
  header: See the [changelog](https://github.com/homelabops/terraform-provider-homelabops/blob/{{ .Tag }}/CHANGELOG.md).
  extra_files:
    - glob: terraform-registry-manifest.json
      name_template: "{{ .ProjectName }}_{{ .Version }}_manifest.json"
    - glob: bin/release/*
changelog:
  disable: true # CHANGELOG.md is written by hand
