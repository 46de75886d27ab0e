# --- Signing keys of additional repositories ------------------------------------------------------
# dnf fetches a repository's key from its URL by itself; apt needs it as a file.

# get_key NAME URL: put the key into $W/key. A USB key with a system image carries the keys, and needs no network.
get_key() {
    if [ -d "$R/b2ct/keys" ]; then
        cp "$R/b2ct/keys/$1" "$W/key" 2>/dev/null
    else
        wget -q -T 30 -t 2 -O "$W/key" "$2"
    fi
}

# Install the keys of $REPOSITORY_KEYS in the new system. A repository whose key is unavailable is disabled.
fetch_keys() {
    mkdir -p "$T/etc/apt/keyrings"
    for key_pair in $REPOSITORY_KEYS; do
        key_name=${key_pair%%=*}
        key_file=$T/etc/apt/keyrings/$key_name
        sources=$T/etc/apt/sources.list.d/$key_name.sources
        if get_key "$key_name" "${key_pair#*=}" && [ -s "$W/key" ]; then
            if grep 'BEGIN PGP PUBLIC KEY' "$W/key" >/dev/null; then
                cp "$W/key" "$key_file.asc" && chmod 644 "$key_file.asc"
            else
                sed -i 's|^\(Signed-By:.*\)\.asc$|\1.gpg|' "$sources"
                cp "$W/key" "$key_file.gpg" && chmod 644 "$key_file.gpg"
            fi || fail "the key of repository $key_name could not be written"
        else
            sed -i 's/^Enabled: yes$/Enabled: no/' "$sources"
            announce "repository $key_name stays disabled: its key could not be fetched"
        fi
    done
}
