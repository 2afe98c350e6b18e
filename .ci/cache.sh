# shellcheck shell=bash
# Keeps the programs that tests need in the user's cache directory, so that all checkouts share them.
#
# Invariant: target/tools/NAME leads only to a complete installation of the version that was asked for.

# cached NAME VERSION COMMAND…: unless the cache has it, COMMAND installs it into $destination, which does not exist yet.
cached() {
    local cache=${XDG_CACHE_HOME:-$HOME/.cache}/etcd-tui-tools link=$PWD/target/tools/$1
    destination=$cache/${1//\//-}-$2
    mkdir -p "$cache" "${link%/*}"
    # Another checkout may be installing it. Conda's packages cannot be moved, so it is installed in place.
    {
        flock 9
        if [ ! -e "$destination/.installed" ]; then
            rm -rf "$destination" "$link"
            "${@:3}" 9>&-
            touch "$destination/.installed"
        fi
    } 9>"$destination.lock"
    if [ "$(readlink "$link")" != "$destination" ]; then
        rm -rf "$link"
        ln -s "$destination" "$link"
    fi
}

# A version for what the standard input describes.
digest() {
    sha256sum | cut -c-12
}
