# shellcheck shell=sh
# Copies a CNI plugin, whole or not at all: half of one would count as there. Changes the node. Safe to run twice.
# $1: the plugin. In newer K3s releases it is a link to K3s' own binary. $2: where it goes

mkdir -p "${2%/*}" && cp -L "$1" "$2.new" && mv -T "$2.new" "$2"
