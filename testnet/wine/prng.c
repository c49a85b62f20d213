// Wine 8 lacks bcryptprimitives.dll, from which Rust's standard library takes random bytes. This
// stand-in is only put into the tests' Wine prefix.

#include <windows.h>

BOOLEAN NTAPI SystemFunction036(PVOID buffer, ULONG length);

__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE buffer, SIZE_T length) {
    return SystemFunction036(buffer, (ULONG)length);
}
