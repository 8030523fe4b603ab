"""Which compilers, flags and GPUs; what a compiled library leaves behind."""

import hashlib
import json
import platform
import shutil
from contextlib import nullcontext
from dataclasses import replace
from pathlib import Path

import pytest
from ops.conftest import Workshop

from vsr.ops import build
from vsr.ops.build import BuildError, Torch

NVCC = "echo nvcc; echo 'Cuda compilation tools, release 13.0, V13.0.88'"
GLIBC_HEADERS = build.SOURCES / "glibc"


def with_cuda(cuda: str | None = "13.0") -> Torch:
    return replace(build.installed_torch(), cuda=cuda)


def test_a_library_comes_with_a_record_of_what_it_is(workshop: Workshop) -> None:
    folder, log = workshop.root / "out", workshop.root / "build.log"
    folder.mkdir()
    workshop.source.write_text('static int idle() { return 1; } extern "C" int vsr_answer() { return 42; }\n')
    made = build.compile_library(workshop.recipe(), build.find_compiler("cpu"), folder, log)
    assert sorted(path.name for path in folder.iterdir()) == ["vsr_cpu.json", "vsr_cpu.so"]
    record = json.loads(made.with_suffix(".json").read_text())
    assert record["sha256"] == hashlib.sha256(made.read_bytes()).hexdigest()
    assert record["torch"] == build.installed_torch().version
    assert (record["oldest_torch"], record["machine"]) == ("2.10", platform.machine())
    assert "-Wunused-function" in log.read_text()  # warnings are kept, and harmless
    assert "$ " in log.read_text()


def test_kernels_are_compiled_once_for_each_instruction_set(
    workshop: Workshop, monkeypatch: pytest.MonkeyPatch
) -> None:
    (workshop.sources / "tiny_kernels.cpp").write_text("")
    monkeypatch.setattr(platform, "machine", lambda: "x86_64")
    units = {name: flags for _, name, flags in workshop.recipe().units}
    names = ["tiny_cpu.o", "tiny_kernels_portable.o", "tiny_kernels_avx2.o", "tiny_kernels_avx512.o"]
    assert list(units) == names
    assert not any(flag.startswith("-m") for name in names[:2] for flag in units[name])
    assert {"-DVSR_ISA=avx2", "-mavx2", "-mfma", "-mf16c"} <= set(units[names[2]])
    assert {"-DVSR_ISA=avx512", "-mavx512f", "-mavx512vl", "-mavx512bw", "-mavx512dq"} <= set(units[names[3]])
    monkeypatch.setattr(platform, "machine", lambda: "aarch64")
    assert [name for _, name, _ in workshop.recipe().units] == names[:2]


def test_an_older_torch_is_named() -> None:
    with pytest.raises(BuildError, match=r"expected 2\.10 or newer for the compiled kernels, got 2\.9\.1"):
        build.recipe("cpu", replace(build.installed_torch(), version="2.9.1"))


def test_cxx_may_be_a_wrapper_with_arguments(workshop: Workshop, monkeypatch: pytest.MonkeyPatch) -> None:
    workshop.tool("ccache", 'exec "$@"')
    monkeypatch.setenv("CXX", f"{workshop.tools / 'ccache'} {workshop.compiler}")
    compiler = build.find_compiler("cpu")
    assert compiler.command == (str(workshop.tools / "ccache"), str(workshop.compiler))
    build.compile_library(workshop.recipe(), compiler, workshop.temporary, workshop.root / "log")
    assert (workshop.temporary / "vsr_cpu.so").exists()


def test_a_compiler_that_does_not_start_is_named(workshop: Workshop, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("CXX", str(workshop.tool("broken", "exit 3")))
    with pytest.raises(BuildError, match=r"broken --version fails \(.*exit status 3"):
        build.find_compiler("cpu")


def test_a_compiler_that_hangs_is_ended(workshop: Workshop, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(build, "COMPILE_SECONDS", 0.2)
    monkeypatch.setenv("CXX", str(workshop.tool("slow", 'case "$*" in *--version*) echo 1;; *) exec sleep 30;; esac')))
    with pytest.raises(BuildError, match=r"slow fails: stopped after 0\.2 s"):
        build.compile_library(workshop.recipe(), build.find_compiler("cpu"), workshop.temporary, workshop.root / "log")
    assert list(workshop.temporary.iterdir()) == []


def test_nvcc_is_taken_from_cuda_home(workshop: Workshop, monkeypatch: pytest.MonkeyPatch) -> None:
    (workshop.root / "cuda").mkdir()
    nvcc = workshop.tool("nvcc", NVCC)
    (workshop.root / "cuda" / "bin").symlink_to(workshop.tools)
    monkeypatch.setenv("CUDA_HOME", str(workshop.root / "cuda"))
    compiler = build.find_compiler("cuda", with_cuda())
    assert compiler.command == (str(workshop.root / "cuda" / "bin" / "nvcc"), f"-ccbin={workshop.compiler}")
    assert compiler.version == "Cuda compilation tools, release 13.0, V13.0.88"
    monkeypatch.setenv("NVCC", str(nvcc))
    monkeypatch.delenv("CXX")
    assert build.find_compiler("cuda", with_cuda()).command == (str(nvcc),)


def test_a_toolkit_of_another_generation_than_torchs_is_refused(
    workshop: Workshop, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("NVCC", str(workshop.tool("nvcc", NVCC)))
    with pytest.raises(BuildError, match=r"nvcc belongs to CUDA 13, but torch is built with CUDA 12\.6.*CUDA_HOME"):
        build.find_compiler("cuda", with_cuda("12.6"))
    monkeypatch.setenv("VSR_BUILD_CUDA", "1")
    build.find_compiler("cuda", with_cuda("12.6"))


def test_no_nvcc_is_explained(workshop: Workshop, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NVCC", "no-such-nvcc")
    with pytest.raises(BuildError, match=r"no CUDA compiler: expected nvcc in \$NVCC, \$CUDA_HOME/bin"):
        build.find_compiler("cuda")


@pytest.mark.parametrize(
    ("variable", "argument", "cuda", "nvcc", "expected"),
    [
        (None, None, "13.0", True, True),
        (None, None, "13.0", False, False),
        (None, None, None, True, False),  # torch without CUDA: nothing could load it
        ("1", None, None, False, True),
        ("0", None, "13.0", True, False),
        ("0", True, None, False, True),  # what is typed goes first
        ("1", False, "13.0", True, False),
    ],
)
def test_the_library_for_gpus_is_built_where_it_can_be_used_or_on_demand(
    workshop: Workshop, monkeypatch: pytest.MonkeyPatch,
    variable: str | None, argument: bool | None, cuda: str | None, nvcc: bool, expected: bool,
) -> None:  # fmt: skip
    monkeypatch.setenv("NVCC", str(workshop.tool("nvcc", NVCC)) if nvcc else "no-such-nvcc")
    if variable:
        monkeypatch.setenv("VSR_BUILD_CUDA", variable)
    assert build.kinds(with_cuda(cuda), argument) == (["cpu", "cuda"] if expected else ["cpu"])


def test_the_nvcc_of_pip_is_found(workshop: Workshop, monkeypatch: pytest.MonkeyPatch) -> None:
    toolkit = workshop.root / "site" / "nvidia" / "cu13"
    (toolkit / "bin").mkdir(parents=True)
    monkeypatch.setenv("NVCC", "absent")
    with pytest.raises(BuildError, match=r"pip install 'cuda-toolkit\[nvcc,crt,nvvm,cccl\]==13\.2\.\*'"):
        build.find_compiler("cuda", with_cuda("13.2"))
    with pytest.raises(BuildError, match=r"conda install -c conda-forge cuda-nvcc=12\.6"):
        build.find_compiler("cuda", with_cuda("12.6"))
    workshop.tool("other", NVCC).rename(toolkit / "bin" / "nvcc")
    for variable in ("NVCC", "CUDA_HOME", "CUDA_PATH"):
        monkeypatch.delenv(variable, raising=False)
    monkeypatch.setattr("sys.path", [str(workshop.root / "site")])
    assert build.find_compiler("cuda", with_cuda()).command[0] == str(toolkit / "bin" / "nvcc")


@pytest.mark.parametrize(("nvvm", "is_refused"), [("13.5.79", True), ("13.0.88", False)])
def test_parts_of_the_nvcc_of_pip_that_do_not_fit_are_named(
    workshop: Workshop, monkeypatch: pytest.MonkeyPatch, nvvm: str, is_refused: bool
) -> None:
    nvcc = workshop.root / "nvidia" / "cu13" / "bin" / "nvcc"
    nvcc.parent.mkdir(parents=True)
    monkeypatch.setenv("NVCC", str(workshop.tool("nvcc", NVCC).rename(nvcc)))
    for name, version in (("nvidia-cuda-nvcc", "13.0.88"), ("nvidia-nvvm", nvvm)):
        record = workshop.root / f"{name.replace('-', '_')}-{version}.dist-info"
        record.mkdir()
        (record / "METADATA").write_text(f"Name: {name}\nVersion: {version}\n")
    refusal = pytest.raises(BuildError, match=r"expected nvidia-nvvm 13\.0, got 13\.5\.79\..*nvvm,cccl\]==13\.0")
    with refusal if is_refused else nullcontext():
        build.find_compiler("cuda")


# What nvcc 13.0 prints with GCC 16, with GCC 7 and without a compiler, and the #error of its host_config.h for clang.
TOO_NEW = "error: #error -- unsupported GNU version! gcc versions later than 15 are not supported!"
TOO_OLD = "nvcc warning : The -std=c++20 flag is not supported with the configured host compiler. Flag will be ignored."
NO_HOST = "nvcc fatal   : Failed to preprocess host compiler properties."
CLANG = "error: -- unsupported clang version! clang version must be less than 21 and greater than 3.2 ."


def use_nvcc_that_prints(text: str, workshop: Workshop, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Set a stand-in for nvcc, whose toolkit accepts GCC up to 14; return its host_config.h."""
    header = workshop.root / "a toolkit" / "crt" / "host_config.h"
    header.parent.mkdir(parents=True)
    header.write_text("#if defined(__GNUC__)\n#if __GNUC__ > 14\n")
    script = f"""case "$*" in *--version*) {NVCC};; *) echo '# 1 "{header}" 1'; echo '{text}' >&2;; esac"""
    monkeypatch.setenv("NVCC", str(workshop.tool("nvcc", script)))
    return header


@pytest.mark.parametrize(
    ("printed", "named"), [(TOO_NEW, "a newer GCC"), (TOO_OLD, "too old for C++20"), (CLANG, "version of clang")]
)
def test_a_host_compiler_that_nvcc_cannot_use_is_named_with_one_that_it_can(
    workshop: Workshop, monkeypatch: pytest.MonkeyPatch, printed: str, named: str
) -> None:
    use_nvcc_that_prints(printed, workshop, monkeypatch)
    with pytest.raises(BuildError) as error:
        build.find_compiler("cuda")
    for part in ("expected GCC 10 to 14", named, str(workshop.compiler), "conda-forge gxx=14", "apt install g++-14"):
        assert part in str(error.value)
    assert workshop.compiled == 0


def test_without_the_limit_of_the_toolkit_the_oldest_gcc_is_advised(
    workshop: Workshop, monkeypatch: pytest.MonkeyPatch
) -> None:
    use_nvcc_that_prints(TOO_OLD, workshop, monkeypatch).unlink()
    with pytest.raises(BuildError, match=r"expected GCC 10 or newer .* gxx=10"):
        build.find_compiler("cuda")


def test_nvcc_without_a_host_compiler_is_named(workshop: Workshop, monkeypatch: pytest.MonkeyPatch) -> None:
    use_nvcc_that_prints(NO_HOST, workshop, monkeypatch)
    with pytest.raises(BuildError, match=r"expected a C\+\+ compiler, found none that starts.*apt install g\+\+"):
        build.find_compiler("cuda")


def test_another_warning_of_nvcc_is_no_refusal(workshop: Workshop, monkeypatch: pytest.MonkeyPatch) -> None:
    use_nvcc_that_prints("nvcc warning : incompatible redefinition for option compiler-bindir", workshop, monkeypatch)
    build.find_compiler("cuda")


@pytest.mark.parametrize(
    ("minor", "is_needed", "is_refused"), [(12, True, True), (12, False, False), (17, True, False)]
)
def test_a_glibc_that_is_too_old_for_its_gcc_is_named(
    workshop: Workshop, monkeypatch: pytest.MonkeyPatch, minor: int, is_needed: bool, is_refused: bool
) -> None:
    macros = f"#define __GLIBC_MINOR__ {minor}\n" + ("#define _GLIBCXX_HAVE_TIMESPEC_GET 1" if is_needed else "")
    monkeypatch.setenv("NVCC", str(workshop.tool("nvcc", f"{NVCC}; echo '{macros}'")))
    refusal = pytest.raises(BuildError, match=r"got the headers of 2\.12\. .*sysroot_linux-64=2\.17")
    with refusal if is_refused else nullcontext():
        build.find_compiler("cuda")


def test_a_header_in_a_subfolder_counts_for_the_cache(workshop: Workshop) -> None:
    header = workshop.sources / "glibc" / "bits" / "mathcalls.h"
    header.parent.mkdir(parents=True)
    header.write_text("")
    before = workshop.recipe().key
    header.write_text("// changed")
    assert workshop.recipe().key != before


def test_an_invalid_cuda_setting_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VSR_BUILD_CUDA", "yes")
    with pytest.raises(ValueError, match="VSR_BUILD_CUDA: expected 1 or 0, got 'yes'"):
        build.kinds(with_cuda())


@pytest.mark.parametrize(
    ("listed", "present", "expected"),
    [
        ("", (), ("7.5", "8.0", "9.0+PTX")),
        ("", ("8.6", "9.0"), ("8.6", "9.0")),
        ("8.6; 8.0+PTX", ("9.0",), ("8.6", "8.0+PTX")),
        (" 9.0a ", (), ("9.0a",)),
        ("10.0f;9.0A;", (), ("10.0f", "9.0a")),
        ("native", ("8.9",), ("8.9",)),
        ("native", (), ("7.5", "8.0", "9.0+PTX")),
        ("common", ("8.9",), ("7.5", "8.0", "9.0+PTX")),
        ("Ampere;Hopper", (), ("8.0", "8.6+PTX", "9.0+PTX")),
        ("ampere+tegra Hopper+PTX", (), ("8.7", "9.0+PTX")),
        # what the kernels cannot use is left out; the first list is that of NVIDIA's images
        ("7.5 8.0 8.6 9.0+PTX", (), ("7.5", "8.0", "8.6", "9.0+PTX")),
        ("5.2;6.0;7.0+PTX", ("9.0",), ("7.5+PTX",)),
        ("Volta 8.0 9.0", (), ("7.5+PTX", "8.0", "9.0")),
        ("6.1 7.0", (), ("7.5", "8.0", "9.0+PTX")),
    ],
)
def test_gpus_are_those_listed_else_those_present(
    monkeypatch: pytest.MonkeyPatch, listed: str, present: tuple[str, ...], expected: tuple[str, ...]
) -> None:
    monkeypatch.setenv("TORCH_CUDA_ARCH_LIST", listed)
    assert build.gpu_architectures(present) == expected


def test_nvcc_gets_flags_for_the_gpus(workshop: Workshop, monkeypatch: pytest.MonkeyPatch) -> None:
    (workshop.sources / "tiny.cu").write_text("")
    monkeypatch.setenv("TORCH_CUDA_ARCH_LIST", "8.0 9.0+PTX")
    recipe = build.recipe("cuda", with_cuda())
    assert recipe is not None
    ((_, _, flags),) = recipe.units
    codes = [flag for flag in flags if flag.startswith("-gencode")]
    assert codes == [
        "-gencode=arch=compute_80,code=sm_80",
        "-gencode=arch=compute_90,code=sm_90",
        "-gencode=arch=compute_90,code=compute_90",
    ]


def test_an_invalid_compute_capability_is_an_error(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TORCH_CUDA_ARCH_LIST", "8.0;Hoppper")
    with pytest.raises(BuildError, match=r"TORCH_CUDA_ARCH_LIST: expected numbers .*, got 'Hoppper'"):
        build.gpu_architectures(())


def test_one_line_lists_the_gpus_that_are_left_out(
    monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setenv("TORCH_CUDA_ARCH_LIST", "6.1 7.0 8.0 9.0+PTX")
    build._log_once.cache_clear()
    with caplog.at_level("INFO", logger="vsr"):
        for _ in range(3):
            build.gpu_architectures(())
    assert [record.getMessage() for record in caplog.records] == [
        "GPU kernels: 6.1, 7.0 left out (7.5 or newer is needed); compiled for 8.0, 9.0+PTX"
    ]


# An nvcc that knows 8.0 alone, and notes what it compiles for.
OLD_NVCC = """case "$*" in
    *--version*) echo 'release 13.0' ;;
    *--dryrun*) case "$*" in *sm_80*) ;; *) echo "nvcc fatal: Unsupported gpu architecture"; exit 1 ;; esac ;;
    *) echo "$*" >> "${0%/*}/calls"; while [ $# -gt 0 ]; do [ "$1" = -o ] && echo > "$2"; shift; done ;;
esac"""


def test_gpus_unknown_to_nvcc_are_left_out(workshop: Workshop, monkeypatch: pytest.MonkeyPatch) -> None:
    (workshop.sources / "tiny.cu").write_text("")
    nvcc = workshop.tool("nvcc", OLD_NVCC)
    monkeypatch.setenv("NVCC", str(nvcc))
    monkeypatch.setenv("TORCH_CUDA_ARCH_LIST", "8.0 12.0+PTX")
    recipe = build.recipe("cuda", build.installed_torch())
    assert recipe is not None
    made = build.compile_library(recipe, build.find_compiler("cuda"), workshop.temporary, workshop.root / "log")
    assert json.loads(made.with_suffix(".json").read_text())["architectures"] == ["8.0"]
    calls = (nvcc.parent / "calls").read_text()
    assert "sm_80" in calls
    assert "120" not in calls.replace(str(workshop.root), "")
    assert f"-isystem {workshop.sources / 'glibc'} " in calls
    monkeypatch.setattr(build, "present_gpus", lambda: ("12.0",))
    recipe = build.recipe("cuda", build.installed_torch())
    assert recipe is not None
    with pytest.raises(
        BuildError, match=r"release 13.0\) cannot compile for GPUs of 12.0. Install another CUDA toolkit"
    ):
        build.compile_library(recipe, build.find_compiler("cuda"), workshop.temporary, workshop.root / "log")


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("nvcc") is None, reason="no nvcc")
def test_gpu_code_compiles_without_a_gpu(workshop: Workshop, monkeypatch: pytest.MonkeyPatch) -> None:
    (workshop.sources / "tiny.cu").write_text(
        "__global__ void twice(float* x) { x[threadIdx.x] *= 2; }\n"
        'extern "C" void vsr_twice(float* x) { twice<<<1, 32>>>(x); }\n'
    )
    monkeypatch.delenv("CXX")
    monkeypatch.setenv("TORCH_CUDA_ARCH_LIST", "7.0 8.0 99.0")  # the last one is not known to any nvcc of today
    recipe = build.recipe("cuda", build.installed_torch())
    assert recipe is not None
    made = build.compile_library(recipe, build.find_compiler("cuda"), workshop.temporary, workshop.root / "log")
    assert b"vsr_twice" in made.read_bytes()
    assert json.loads(made.with_suffix(".json").read_text())["architectures"] == ["8.0"]


@pytest.mark.slow
@pytest.mark.skipif(shutil.which("nvcc") is None, reason="no nvcc")
def test_gpu_code_compiles_with_the_math_functions_of_a_new_glibc(
    workshop: Workshop, monkeypatch: pytest.MonkeyPatch
) -> None:
    header = workshop.root / "new" / "bits" / "mathcalls.h"
    header.parent.mkdir(parents=True)
    added = [f"__MATHCALL ({name},, (_Mdouble_ __x));" for name in ("cospi", "sinpi", "rsqrt")]  # as glibc 2.42 does
    header.write_text("\n".join(["#include_next <bits/mathcalls.h>", *added, ""]))
    monkeypatch.setenv("CPLUS_INCLUDE_PATH", str(header.parents[1]))
    monkeypatch.setenv("TORCH_CUDA_ARCH_LIST", "8.0")
    shutil.copytree(GLIBC_HEADERS, workshop.sources / "glibc")
    (workshop.sources / "tiny.cu").write_text("__global__ void root(float* x) { x[0] = rsqrtf(x[0]); }\n")
    recipe = build.recipe("cuda", build.installed_torch())
    assert recipe is not None
    made = build.compile_library(recipe, build.find_compiler("cuda"), workshop.temporary, workshop.root / "log")
    assert made.is_file()
