package nat

// NeighboursScript is an nft script that lets a service reach the published port of another service on the same bridge (hairpin NAT). It masquerades such
// connections. Otherwise, replies would go directly across the bridge, bypass the NAT and be dropped. The script is not needed on a server whose firewall
// also filters the traffic within bridges.
//
// The chain "notice" marks each new, translated connection that leaves through the stack bridge (hl-*) on which it arrived. The chain "back"
// masquerades the marked connections.
const NeighboursScript = `
add table ip homelabops_neighbours
add chain ip homelabops_neighbours notice { type filter hook forward priority -5; }
add chain ip homelabops_neighbours back { type nat hook postrouting priority 90; }
flush table ip homelabops_neighbours
add rule ip homelabops_neighbours notice oifname "hl-*" ct state new ct status dnat fib daddr . iif oif exists ct mark set ct mark | 0x4000000
add rule ip homelabops_neighbours back oifname "hl-*" ct mark & 0x4000000 != 0 masquerade
`
