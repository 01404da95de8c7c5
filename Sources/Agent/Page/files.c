// Written by scripts/page-files.sh.
#include "page.h"

#pragma clang diagnostic ignored "-Wc23-extensions"

static const struct page_file files[] = {
  {"core/api.js", (const unsigned char[]){
#embed "Files/core/api.js" suffix(,)
  0}},
  {"core/dom.js", (const unsigned char[]){
#embed "Files/core/dom.js" suffix(,)
  0}},
  {"core/format.js", (const unsigned char[]){
#embed "Files/core/format.js" suffix(,)
  0}},
  {"core/live.js", (const unsigned char[]){
#embed "Files/core/live.js" suffix(,)
  0}},
  {"core/period.js", (const unsigned char[]){
#embed "Files/core/period.js" suffix(,)
  0}},
  {"core/router.js", (const unsigned char[]){
#embed "Files/core/router.js" suffix(,)
  0}},
  {"core/session.js", (const unsigned char[]){
#embed "Files/core/session.js" suffix(,)
  0}},
  {"core/store.js", (const unsigned char[]){
#embed "Files/core/store.js" suffix(,)
  0}},
  {"icon.svg", (const unsigned char[]){
#embed "Files/icon.svg" suffix(,)
  0}},
  {"index.html", (const unsigned char[]){
#embed "Files/index.html" suffix(,)
  0}},
  {"main.js", (const unsigned char[]){
#embed "Files/main.js" suffix(,)
  0}},
  {"pages/account.js", (const unsigned char[]){
#embed "Files/pages/account.js" suffix(,)
  0}},
  {"pages/allocation.js", (const unsigned char[]){
#embed "Files/pages/allocation.js" suffix(,)
  0}},
  {"pages/history.js", (const unsigned char[]){
#embed "Files/pages/history.js" suffix(,)
  0}},
  {"pages/https.js", (const unsigned char[]){
#embed "Files/pages/https.js" suffix(,)
  0}},
  {"pages/job.js", (const unsigned char[]){
#embed "Files/pages/job.js" suffix(,)
  0}},
  {"pages/node.js", (const unsigned char[]){
#embed "Files/pages/node.js" suffix(,)
  0}},
  {"pages/overview.js", (const unsigned char[]){
#embed "Files/pages/overview.js" suffix(,)
  0}},
  {"pages/run.js", (const unsigned char[]){
#embed "Files/pages/run.js" suffix(,)
  0}},
  {"pages/servers.js", (const unsigned char[]){
#embed "Files/pages/servers.js" suffix(,)
  0}},
  {"pages/services.js", (const unsigned char[]){
#embed "Files/pages/services.js" suffix(,)
  0}},
  {"pages/variables.js", (const unsigned char[]){
#embed "Files/pages/variables.js" suffix(,)
  0}},
  {"pages/volumes.js", (const unsigned char[]){
#embed "Files/pages/volumes.js" suffix(,)
  0}},
  {"parts/actions.js", (const unsigned char[]){
#embed "Files/parts/actions.js" suffix(,)
  0}},
  {"parts/admin.js", (const unsigned char[]){
#embed "Files/parts/admin.js" suffix(,)
  0}},
  {"parts/backups.js", (const unsigned char[]){
#embed "Files/parts/backups.js" suffix(,)
  0}},
  {"parts/charts.js", (const unsigned char[]){
#embed "Files/parts/charts.js" suffix(,)
  0}},
  {"parts/colours.js", (const unsigned char[]){
#embed "Files/parts/colours.js" suffix(,)
  0}},
  {"parts/consequences.js", (const unsigned char[]){
#embed "Files/parts/consequences.js" suffix(,)
  0}},
  {"parts/dialog.js", (const unsigned char[]){
#embed "Files/parts/dialog.js" suffix(,)
  0}},
  {"parts/diff.js", (const unsigned char[]){
#embed "Files/parts/diff.js" suffix(,)
  0}},
  {"parts/editor.js", (const unsigned char[]){
#embed "Files/parts/editor.js" suffix(,)
  0}},
  {"parts/exposure.js", (const unsigned char[]){
#embed "Files/parts/exposure.js" suffix(,)
  0}},
  {"parts/icons.js", (const unsigned char[]){
#embed "Files/parts/icons.js" suffix(,)
  0}},
  {"parts/instances.js", (const unsigned char[]){
#embed "Files/parts/instances.js" suffix(,)
  0}},
  {"parts/keys.js", (const unsigned char[]){
#embed "Files/parts/keys.js" suffix(,)
  0}},
  {"parts/library.js", (const unsigned char[]){
#embed "Files/parts/library.js" suffix(,)
  0}},
  {"parts/logs.js", (const unsigned char[]){
#embed "Files/parts/logs.js" suffix(,)
  0}},
  {"parts/restart.js", (const unsigned char[]){
#embed "Files/parts/restart.js" suffix(,)
  0}},
  {"parts/rows.js", (const unsigned char[]){
#embed "Files/parts/rows.js" suffix(,)
  0}},
  {"parts/scope.js", (const unsigned char[]){
#embed "Files/parts/scope.js" suffix(,)
  0}},
  {"parts/shell.js", (const unsigned char[]){
#embed "Files/parts/shell.js" suffix(,)
  0}},
  {"parts/timeline.js", (const unsigned char[]){
#embed "Files/parts/timeline.js" suffix(,)
  0}},
  {"parts/traffic.js", (const unsigned char[]){
#embed "Files/parts/traffic.js" suffix(,)
  0}},
  {"parts/usage.js", (const unsigned char[]){
#embed "Files/parts/usage.js" suffix(,)
  0}},
  {"parts/verdicts.js", (const unsigned char[]){
#embed "Files/parts/verdicts.js" suffix(,)
  0}},
  {"parts/widgets.js", (const unsigned char[]){
#embed "Files/parts/widgets.js" suffix(,)
  0}},
  {"routes.js", (const unsigned char[]){
#embed "Files/routes.js" suffix(,)
  0}},
  {"style/base.css", (const unsigned char[]){
#embed "Files/style/base.css" suffix(,)
  0}},
  {"style/parts.css", (const unsigned char[]){
#embed "Files/style/parts.css" suffix(,)
  0}},
  {"style/phone.css", (const unsigned char[]){
#embed "Files/style/phone.css" suffix(,)
  0}},
};

const struct page_file *page_file_at(size_t position) {
  return position < sizeof files / sizeof *files ? &files[position] : NULL;
}
