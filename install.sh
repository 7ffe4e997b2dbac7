#!/bin/sh
# Installs a release of terraform-provider-homelabops for Terraform and OpenTofu, after it has verified its signature and its checksum.
# It needs curl and gpg. With unzip, it also installs the command homelabops.
#
#   sh install.sh          the latest release
#   sh install.sh 0.1.0    that release
#
# MIRROR is the folder for the provider, and BINDIR that for the command.
# HOMELABOPS_RELEASES is the address of a copy of the releases, and HOMELABOPS_KEY another signing key.
set -eu

# The fingerprint of the key that signs the releases.
release_key=

fail() {
	echo "install: $*" >&2
	exit 1
}

detect_platform() {
	case $(uname -s) in
	Linux) system=linux ;;
	Darwin) system=darwin ;;
	FreeBSD) system=freebsd ;;
	MINGW* | MSYS*) system=windows ;;
	*) fail "there is no release for $(uname -s). Build the provider with 'make install'." ;;
	esac

	case $(uname -m) in
	x86_64 | amd64) platform=${system}_amd64 ;;
	aarch64 | arm64) platform=${system}_arm64 ;;
	*) fail "there is no release for $(uname -m). Build the provider with 'make install'." ;;
	esac
}

# download saves a file of the releases in the work folder.
download() {
	curl --fail --silent --show-error --location --connect-timeout 30 --retry 2 --output "$work/${1##*/}" "$releases/$1" ||
		fail "could not download $releases/$1. Nothing was installed. Check that this release exists."
}

own_gpg() { gpg --homedir "$work" --batch --quiet --no-autostart "$@"; }

# The key comes with the release, so only its fingerprint makes it trustworthy.
verify_signature() {
	own_gpg --import "$work/key.asc" || return 1
	own_gpg --status-file "$work/status" --verify "$work/$sums.sig" "$work/$sums" 2>/dev/null || return 1
	grep -qi "^\[GNUPG:\] VALIDSIG .* $key\$" "$work/status"
}

# sha256sum has another name on each system, and gpg is here anyway.
verify_checksum() {
	sum=$(own_gpg --print-md SHA256 <"$work/$archive" | tr -d ' \r\n')
	grep -qixF "$sum  $archive" "$work/$sums"
}

# The command is the provider's program under another name.
install_command() {
	name=homelabops
	[ "$system" != windows ] || name=homelabops.exe
	unzip -p "$work/$archive" 'terraform-provider-homelabops_v*' >"$work/$name" || return 1
	mkdir -p "$bindir" && install "$work/$name" "$bindir/$name" || return 1

	echo "Installed the command homelabops in $bindir."
	case :$PATH: in
	*":$bindir:"*) ;;
	*) echo "Add $bindir to your PATH." ;;
	esac
}

main() {
	key=${HOMELABOPS_KEY:-$release_key}
	releases=${HOMELABOPS_RELEASES:-https://github.com/homelabops/terraform-provider-homelabops/releases}
	[ -n "$key" ] || fail "no release is published yet. Build the provider with 'make install'."
	for program in curl gpg; do
		command -v $program >/dev/null || fail "it needs $program. Install that program, and try again."
	done

	detect_platform
	mirror=$HOME/.terraform.d/plugins
	[ "$system" != windows ] || mirror=$APPDATA/terraform.d/plugins
	mirror=${MIRROR:-$mirror}
	bindir=${BINDIR:-$HOME/.local/bin}

	work=$(mktemp -d)
	trap 'rm -rf "$work"' EXIT
	version=${1:-}
	if [ -z "$version" ]; then
		download latest/download/version.txt
		version=$(cat "$work/version.txt")
	fi
	version=${version#v}
	case $version in
	'' | *[!0-9A-Za-z.-]*) fail "'$version' is no version such as 0.1.0." ;;
	esac

	sums=terraform-provider-homelabops_${version}_SHA256SUMS
	archive=terraform-provider-homelabops_${version}_$platform.zip
	for file in key.asc "$sums" "$sums.sig" "$archive"; do
		download "download/v$version/$file"
	done
	verify_signature || fail "$sums has no valid signature of the key $key. Nothing was installed. Please report this."
	verify_checksum || fail "$archive has the wrong checksum. Nothing was installed. Try again, and report it if it happens again."

	for host in registry.terraform.io registry.opentofu.org; do
		mkdir -p "$mirror/$host/homelabops/homelabops"
		cp "$work/$archive" "$mirror/$host/homelabops/homelabops/"
	done
	echo "Installed homelabops/homelabops $version in $mirror."
	install_command || echo "install: the command homelabops was left out. It needs unzip, and a folder in BINDIR that you can write to." >&2
	echo "Run 'terraform init' or 'tofu init' in your configuration. Add -upgrade if it uses an earlier version."
}

# A download that was cut off doesn't get this far.
main "$@"
