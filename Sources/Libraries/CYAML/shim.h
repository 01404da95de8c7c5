#ifndef NOMADD_CYAML_SHIM_H
#define NOMADD_CYAML_SHIM_H
#include <yaml.h>
#endif
