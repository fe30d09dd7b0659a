# shellcheck shell=sh
# Resumes CronJobs with the server's own `k3s kubectl`. Changes the cluster.
# $1: the JSON patch. Then the CronJobs, as NAMESPACE/NAME.
# A job that is gone or no longer marked needs nothing. An API that does not answer is asked again for ten minutes.

. ../../access/ssh/path.sh
patch=$1
shift
for _ in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20; do
  left=no
  for job; do
    said=$(k3s kubectl -n "${job%%/*}" patch cronjob "${job#*/}" --type json -p "$patch" 2>&1) && continue
    case $said in *"rejected our request"* | *"not found"* | *NotFound*) ;; *) left=yes ;; esac
  done
  [ "$left" = yes ] || exit 0
  sleep 30
done
exit 1
