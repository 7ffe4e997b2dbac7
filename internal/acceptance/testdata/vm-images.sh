# Runs on the emulated server. Imports images for virtual machines that have only the server's kernel, busybox and Incus's agent.
set -euo pipefail
! incus image info vm/2.0.0-unbootable >/dev/null 2>&1 || exit 0
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

mkdir -p root/{bin,dev,etc,modules,proc,sys,run,tmp,config}
cp /usr/bin/busybox root/bin
for module in virtio_net vmw_vsock_virtio_transport 9pnet_virtio 9p button evdev; do
	modprobe --show-depends "$module"
done | awk '$1 == "insmod" && !seen[$2]++ { print $2 }' | nl -nrz | while read -r number file; do
	xz -dc "$file" >"root/modules/$number.ko"
done
cat >root/init <<'END'
#!/bin/busybox sh
/bin/busybox --install -s /bin
mount -t proc proc /proc
mount -t sysfs sysfs /sys
mount -t devtmpfs dev /dev
for module in /modules/*; do insmod "$module"; done
for button in /sys/class/input/event*; do
	if grep -q 'Power Button' "$button/device/name"; then (head -c 24 "/dev/input/${button##*/}" && poweroff -f) & fi
done
mount -t 9p config /config -o access=0,trans=virtio,msize=1048576
cp -a /config /run/incus_agent
cd /run/incus_agent
while :; do PATH=/bin ./incus-agent || sleep 1; done
END
chmod +x root/init

import() {
	printf 'architecture: x86_64\ncreation_date: 1767225600\nproperties: {version: "%s"}\n' "$1" >metadata.yaml
	tar -czf metadata.tar.gz metadata.yaml
	qemu-img convert -O qcow2 disk disk.qcow2
	incus image import --quiet --reuse metadata.tar.gz disk.qcow2 --alias "vm/$1"
	rm disk
}

printf 'linux /linux\ninitrd /initrd\noptions console=ttyS0 quiet mitigations=off\n' >entry.conf
for version in 1.0.0 1.1.0; do
	echo "$version" >root/etc/version
	(cd root && find . | cpio --quiet -o -H newc) >initrd
	truncate -s 64M disk
	sgdisk --new 1:2048:+48M --typecode 1:ef00 disk >/dev/null
	mformat -i disk@@1M -T 98304 ::
	mmd -i disk@@1M ::/EFI ::/EFI/BOOT ::/loader ::/loader/entries
	mcopy -i disk@@1M /usr/lib/systemd/boot/efi/systemd-bootx64.efi ::/EFI/BOOT/BOOTX64.EFI
	mcopy -i disk@@1M /boot/vmlinuz-* ::/linux
	mcopy -i disk@@1M initrd ::/
	mcopy -i disk@@1M entry.conf ::/loader/entries/
	import "$version"
done
truncate -s 64M disk
import 2.0.0-unbootable
