# Anaconda has printed the cause. When this script ends, it restarts or powers off as after a success.
echo 'b2ct: the installation has failed. The logs are in /tmp until this machine is reset.' >"${B2CT_ROOT-}/dev/console"
exec sleep 2147483647
