// All that the math needs of the C library's string.h, which a graphics card does not have.
#pragma once
#include <stddef.h>

#define memcpy __builtin_memcpy
#define memset __builtin_memset
