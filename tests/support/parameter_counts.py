"""How many parameters a network of given arguments has, counted by hand from the papers' and the official structures.

Nothing here looks at vsr's networks: the formulas are what these are compared with.
"""

import itertools
import math
from collections.abc import Callable, Mapping
from typing import Any

Arguments = Mapping[str, Any]


def conv(into: int, out: int, kernel: int = 3) -> int:
    return into * out * kernel**2 + out


def residual(c: int, blocks: int) -> int:
    return blocks * 2 * conv(c, c)


def trunk(into: int, c: int, blocks: int) -> int:
    return conv(into, c) + residual(c, blocks)


def shuffles(c: int, scale: int) -> int:
    """Convolutions before the pixel shuffles: steps of 2, or one of 3."""
    return conv(c, 9 * c) if scale == 3 else (scale // 2) * conv(c, 4 * c)


def msrresnet(a: Arguments) -> int:
    c = a["num_feat"]
    body = trunk(a["num_in_ch"], c, a["num_block"])
    return body + shuffles(c, a["upscale"]) + conv(c, c) + conv(c, a["num_out_ch"])


edsr = msrresnet  # its convolution behind the body stands where MSRResNet has the one behind the upsampling


def rcan(a: Arguments) -> int:
    c, squeezed = a["num_feat"], a["num_feat"] // a["squeeze_factor"]
    block = residual(c, 1) + conv(c, squeezed, 1) + conv(squeezed, c, 1)
    group = a["num_block"] * block + conv(c, c)
    ends = conv(a["num_in_ch"], c) + conv(c, c) + conv(c, a["num_out_ch"])
    return a["num_group"] * group + ends + shuffles(c, a["upscale"])


def rrdbnet(a: Arguments) -> int:
    c, g = a["num_feat"], a["num_grow_ch"]
    dense = sum(conv(c + i * g, g) for i in range(4)) + conv(c + 4 * g, c)
    folded = {2: 4, 1: 16}.get(a.get("scale", 4), 1)  # pixels that become channels
    ends = conv(folded * a["num_in_ch"], c) + conv(c, a["num_out_ch"])
    return 3 * a["num_block"] * dense + ends + 4 * conv(c, c)


def dncnn(a: Arguments) -> int:
    c = a["nc"]
    return conv(a["in_nc"], c) + (a["nb"] - 2) * (conv(c, c) + 2 * c * (a["act_mode"] == "BR")) + conv(c, a["out_nc"])


def espcn(a: Arguments) -> int:
    c = a["num_in_ch"]
    return (
        conv(c, a["num_feat"], 5) + conv(a["num_feat"], a["num_mapped"]) + conv(a["num_mapped"], c * a["upscale"] ** 2)
    )


def fsrcnn(a: Arguments) -> int:
    """For x3. Without biases and slopes FSRCNN(56, 12, 4) has the paper's 12,464 weights."""
    d, s, m = a["num_feat"], a["num_shrunk"], a["num_conv"]
    weights = 25 * d + 2 * d * s + 9 * m * s * s + 81 * d
    return weights + 2 * (2 * d + (m + 1) * s) + 9


def swinir(a: Arguments) -> int:
    c, window, hidden = a["embed_dim"], a["window_size"], int(a["embed_dim"] * a["mlp_ratio"])
    attention = conv(c, 3 * c, 1) + conv(c, c, 1)
    total = conv(a["in_chans"], c) + conv(c, c)
    total += 2 * 2 * c  # the norms before the first group and behind the last
    for depth, heads in zip(a["depths"], a["num_heads"], strict=True):
        block = attention + (2 * window - 1) ** 2 * heads + conv(c, hidden, 1) + conv(hidden, c, 1) + 2 * 2 * c
        total += depth * block + conv(c, c)
    if a["upsampler"] == "pixelshuffledirect":
        return total + conv(c, a["upscale"] ** 2 * a["in_chans"])
    if a["upsampler"] == "pixelshuffle":
        return total + conv(c, 64) + shuffles(64, a["upscale"]) + conv(64, a["in_chans"])
    return total + conv(c, a["in_chans"])


def hat(a: Arguments) -> int:
    c, s, hidden = a["embed_dim"], a["window_size"], int(a["embed_dim"] * a["mlp_ratio"])
    middle, squeezed, last = c // a["compress_ratio"], c // a["squeeze_factor"], a.get("resi_connection") != "identity"
    around = s + int(s * a["overlap_ratio"])
    unbiased = 0 if a.get("qkv_bias", True) else 3 * c
    transformer = conv(c, 3 * c, 1) - unbiased + conv(c, c, 1) + conv(c, hidden, 1) + conv(hidden, c, 1) + 2 * 2 * c
    block = transformer + conv(c, middle) + conv(middle, c) + conv(c, squeezed, 1) + conv(squeezed, c, 1)
    total = conv(a["in_chans"], c) + last * conv(c, c) + 2 * 2 * c + conv(c, 64) + shuffles(64, a["upscale"])
    for depth, heads in zip(a["depths"], a["num_heads"], strict=True):
        total += depth * (block + (2 * s - 1) ** 2 * heads) + last * conv(c, c)
        total += transformer + (s + around - 1) ** 2 * heads
    return total + conv(64, a["in_chans"])


def four(into: int, out: int) -> int:
    """As SPAN trains: three convolutions in a row and one beside them where the paper draws one."""
    return conv(into, 2 * into, 1) + conv(2 * into, 2 * out) + conv(2 * out, out, 1) + conv(into, out, 1)


def span(a: Arguments) -> int:
    c = a["feature_channels"]
    return four(a["num_in_ch"], c) + 19 * four(c, c) + conv(4 * c, c, 1) + conv(c, a["num_out_ch"] * a["upscale"] ** 2)


def tspanv2(a: Arguments) -> int:
    c = a["dim"]
    layer = four(3 * c, c) + (3 * a["num_blocks"] + 1) * four(c, c) + conv(4 * c, c, 1) + 9 * c * c
    ends = 2 * 27 * c + 9 * c * c * a.get("residual", True) + conv(c, c * a["upscale"] ** 2)
    return a["clip_size"] // 2 * layer + ends


def nanovsr(a: Arguments) -> int:
    def block(into: int, out: int) -> int:  # 3x3 and 1x1 without biases; two or three batch norms
        return conv(into, out) if a.get("deploy") else 10 * into * out + 2 * out * (2 + (into == out))

    c, scale = a["num_feat"], a.get("scale", 4)
    steps = conv(c, 4 * c) + conv(c, 128) + 2 if scale == 4 else conv(c, 32 * scale**2) + 1
    return block(3, c) + 2 * a["num_blocks"] * block(c, c) + conv(2 * c, c, 1) + steps + conv(32, 3)


def recurrent_lkvsr(a: Arguments) -> int:
    c = a["num_feat"]
    return conv(6 + c, c) + conv(6 + 2 * c, c) + 4 * a["num_block"] * conv(c, c) + conv(c, 3 * a.get("scale", 4) ** 2)


def gated_lkvsr(a: Arguments) -> int:
    c = a["num_feat"]
    flow = trunk(9, 32, 1) + conv(32, 2)
    gates = 2 * (conv(6, 16) + conv(16, c))
    fed_back = 0 if a.get("stable") else c
    branches = trunk(6 + fed_back, c, a["num_block"]) + trunk(6 + fed_back + c, c, a["num_block"])
    return flow + gates + branches + trunk(2 * c, c, a["num_decoder_block"]) + conv(c, 3 * a.get("scale", 4) ** 2)


def naf_block(c: int) -> int:
    depthwise = 2 * c * 9 + 2 * c
    attention = conv(c, c, 1)
    first = conv(c, 2 * c, 1) + depthwise + attention + conv(c, c, 1)
    return first + conv(c, 2 * c, 1) + conv(c, c, 1) + 2 * 2 * c + 2 * c  # two norms, two scales of residuals


def baseline_block(c: int, dw_expand: int, ffn_expand: int) -> int:
    d = dw_expand * c
    attention = conv(d, d // 2, 1) + conv(d // 2, d, 1)
    first = conv(c, d, 1) + d * 9 + d + attention + conv(d, c, 1)
    return first + conv(c, ffn_expand * c, 1) + conv(ffn_expand * c, c, 1) + 2 * 2 * c + 2 * c


def u_net(a: Arguments, block: Callable[[int], int]) -> int:
    c = a["width"]
    total = conv(3, c) + conv(c, 3)
    for blocks in a["enc_blk_nums"]:
        total += blocks * block(c) + conv(c, 2 * c, 2)
        c *= 2
    total += a["middle_blk_num"] * block(c)
    for blocks in a["dec_blk_nums"]:
        total += 2 * c * c  # 1x1, without bias
        c //= 2
        total += blocks * block(c)
    return total


def nafnet(a: Arguments) -> int:
    def block(c: int) -> int:
        total = naf_block(c)
        if a.get("attention") == "eca":  # one kernel along the channels, of an odd length, in place of the 1x1 layer
            total += (int((math.log2(c) + 1) / 2) | 1) - conv(c, c, 1)
        if a.get("depthwise") == "doconv":  # a 9x9 matrix for each channel
            total += 2 * c * 81
        return total

    widths = [a["width"] * 2**level for level in range(len(a["enc_blk_nums"]))]
    on_skips = sum(2 * conv(2 * c, 2 * c, 1) for c in widths) if a.get("skip") == "fft" else 0
    return u_net(a, block) + on_skips


def baseline(a: Arguments) -> int:
    return u_net(a, lambda c: baseline_block(c, a.get("dw_expand", 1), a.get("ffn_expand", 2)))


def nafnetsr(a: Arguments) -> int:
    """Without an exchange between views."""
    c = a["width"]
    return conv(3, c) + a["num_blks"] * naf_block(c) + conv(c, 3 * a["up_scale"] ** 2)


def nafssr(a: Arguments) -> int:
    c = a["width"]
    cross = 2 * 2 * c + 4 * conv(c, c, 1) + 2 * c
    return nafnetsr(a) + a["num_blks"] * cross


def guided_nafssr(a: Arguments) -> int:
    c = a["width"]
    return nafnetsr(a) + len(a["fusion_after"]) * (2 * conv(c, c, 1) + conv(c + 3, c, 1))


def deformable(c: int, groups: int) -> int:
    return conv(c, c) + conv(c, groups * 27)


def alignment(c: int, groups: int) -> int:
    """EDVR's PCD: three levels, of which the coarsest has neither features nor offsets from below; the cascade."""
    offsets = 3 * conv(2 * c, c) + conv(c, c) + 2 * conv(2 * c, c) + 2 * conv(c, c)
    cascade = conv(2 * c, c) + conv(c, c) + deformable(c, groups)
    return offsets + 3 * deformable(c, groups) + 2 * conv(2 * c, c) + cascade


def attention(c: int, frames: int) -> int:
    """EDVR's TSA."""
    temporal = 2 * conv(c, c) + conv(frames * c, c, 1)
    spatial = conv(frames * c, c, 1) + conv(2 * c, c, 1) + 2 * conv(c, c) + conv(c, c, 1)
    lower = conv(c, c, 1) + conv(2 * c, c) + conv(c, c)
    return temporal + spatial + lower + 2 * conv(c, c, 1)


def pyramid(c: int, blocks: int) -> int:
    return residual(c, blocks) + 4 * conv(c, c)


def upsampling(c: int, scale: int | None = None) -> int:
    last = conv(c, 9 * 64) if scale == 3 else conv(c, 4 * 64)
    return (0 if scale in (2, 3) else conv(c, 4 * c)) + last + conv(64, 64) + conv(64, 3)


def edvr(a: Arguments) -> int:
    c, frames = a["num_feat"], a["num_frame"]
    if a.get("with_predeblur"):
        start = conv(3, c) + (4 if a.get("hr_in") else 2) * conv(c, c) + residual(c, 8) + conv(c, c, 1)
    else:
        start = conv(3, c)
    fusion = attention(c, frames) if a.get("with_tsa", True) else conv(frames * c, c, 1)
    body = pyramid(c, a["num_extract_block"]) + alignment(c, a["deformable_groups"])
    return start + body + fusion + residual(c, a["num_reconstruct_block"]) + upsampling(c, a.get("scale"))


def memory_edvr(a: Arguments) -> int:
    """EDVR, without its alignment and the levels that only this looks at where there is none, and the memory."""
    c, memory = a["num_feat"], a["memory"]
    d = memory["mem_dim"] or c
    alone = edvr(a) if a["with_pcd"] else edvr(a) - alignment(c, a["deformable_groups"]) - 4 * conv(c, c)
    if memory["type"] == "pixpatch":  # no biases
        return alone + c * d + (a["num_frame"] - 1) * c * c + 1
    joined = d if memory["fusion"] == "add" else c + d
    slots = a["num_frame"] - memory["exclude_center"]
    encoding = 2 * slots * d if memory["temporal_encoding"] else 0
    return alone + 3 * conv(c, d, 1) + conv(joined, c, 1) + int(memory["norm"]) + encoding


def spynet() -> int:
    return 6 * (conv(8, 32, 7) + conv(32, 64, 7) + conv(64, 32, 7) + conv(32, 16, 7) + conv(16, 2, 7))


def basicvsr(a: Arguments) -> int:
    c = a["num_feat"]
    return spynet() + 2 * trunk(c + 3, c, a["num_block"]) + conv(2 * c, c, 1) + upsampling(c, a.get("scale"))


def iconvsr(a: Arguments) -> int:
    c, window = a["num_feat"], 2 * a["temporal_padding"] + 1
    keyframes = conv(3, c) + pyramid(c, 5) + alignment(c, 8) + attention(c, window)
    passes = trunk(c + 3, c, a["num_block"]) + trunk(2 * c + 3, c, a["num_block"])
    return spynet() + keyframes + 2 * conv(2 * c, c) + passes + upsampling(c, a.get("scale"))


def basicvsrpp(a: Arguments) -> int:
    c = a["mid_channels"]
    align = conv(2 * c, c) + conv(3 * c + 4, c) + 2 * conv(c, c) + conv(c, 16 * 27)
    passes = sum(align + trunk((2 + i) * c, c, a["num_blocks"]) for i in range(4))
    first = trunk(3, c, 5) if a.get("is_low_res_input", True) else conv(3, c) + conv(c, c) + trunk(c, c, 5)
    return spynet() + first + passes + trunk(5 * c, c, 5) + upsampling(c, a.get("scale"))


def realbasicvsr(a: Arguments) -> int:
    c = a["mid_channels"]
    cleaning = trunk(3, c, a["num_cleaning_blocks"]) + conv(c, 3)
    return cleaning + basicvsr({"num_feat": c, "num_block": a["num_propagation_blocks"], "scale": a.get("scale")})


def transformer_vsr(a: Arguments, table: int, more: int) -> int:
    """What IART and MIA-VSR share: four passes, each with layers of window attention.

    ``table``: distances in time that its table of positions distinguishes; ``more``: parameters that a block has
    beside.
    """
    c, mid, side = a["embed_dim"], a["mid_channels"], a["window_size"][-1]
    backbone = conv(3, c) + conv(64, c) + conv(c, 64) + conv(c, c) + 2 * 2 * c  # three of them never used
    for depth, heads in zip(a["depths"], a["num_heads"], strict=True):
        attention = conv(c, 3 * c, 1) + conv(c, c, 1) + table * (2 * side - 1) ** 2 * heads
        backbone += depth * (attention + conv(c, 2 * c, 1) + conv(2 * c, c, 1) + 2 * 2 * c + more) + conv(c, c)
    return spynet() + conv(3, c) + 4 * backbone + conv(c, mid) + upsampling(mid, a.get("scale"))


def iart(a: Arguments) -> int:
    c = a["embed_dim"]
    return transformer_vsr(a, 5, 0) + 3 * conv(c, c, 1)  # the implicit resampling


def miavsr(a: Arguments) -> int:
    return transformer_vsr(a, 3, a["embed_dim"] + 1)  # what decides whether to compute


def realviformer(a: Arguments) -> int:
    c, bias = a["num_feat"], int(a["bias"])
    squeeze = a["squeeze_factor"][0] if a["ch_compress"] else 1

    def free(into: int, out: int, taps: int) -> int:
        return into * out * taps + bias * out

    def norm(width: int) -> int:
        return width * (2 if a["LayerNorm_type"] == "WithBias" else 1)

    def block(width: int, heads: int, factor: int, masked: bool) -> int:
        inner, hidden = width // factor, int(width * a["ffn_expansion_factor"])
        attention = heads + free(inner, 3 * inner, 1) + free(1, 3 * inner, 9) + free(inner, inner, 1)
        attention += masked * (free(2, 1, 1) + free(inner // heads, inner // heads, 1))
        feed = free(width, 2 * hidden, 1) + free(1, 2 * hidden, 9) + free(hidden, width, 1)
        around = free(width, inner, 9) + free(inner, width, 9) if factor > 1 else 0
        return norm(inner) + attention + norm(width) + feed + around

    def blocks(count: int, width: int, heads: int) -> int:
        return count * block(width, heads, squeeze, a["masked"])

    one, two, three, last = a["num_blocks"]
    h1, h2, h3 = a["heads"]
    total = conv(3, c) + block(c, h1, 1, False)
    total += blocks(one, c, h1) + blocks(two, 2 * c, h2) + blocks(three, 4 * c, h3)
    total += blocks(two, 2 * c, h2) + blocks(one, 2 * c, h1) + blocks(last, 2 * c, h1)
    total += 9 * (c * c // 2 + 2 * c * c + 4 * c * 8 * c + 2 * c * 4 * c) + free(4 * c, 2 * c, 1)  # between levels
    factor = a["merge_compress_factor"] if a.get("merge_compress") else 1
    inner = c // factor
    merge = 2 * inner + c + a["merge_head"] + 2 * inner**2 + 2 * inner * 9 + 9 * inner**2 + inner**2
    merge += 2 * c * c + 9 * c + c * c + (3 * 9 * c * inner if factor > 1 else 0)
    scale = a.get("scale")
    wider = 9 * c * (64 * scale**2 if scale in (2, 3) else 4 * c)  # its first step has twice the features
    return spynet() + total + merge + conv(2 * c, c, 1) + upsampling(c, scale) + wider


def fmanet(a: Arguments) -> int:
    """Of its blocks, by the paper's figures; all convolutions but those that end a dense block share one option."""
    c, t, n, g, s = a["dim"], a["num_seq"], 3 * a["num_flow"], a["growth_rate"], a["scale"]
    bias, layers = int(a["bias"]), a["num_dense_layer"]

    def free(into: int, out: int, taps: int) -> int:
        return into * out * taps + bias * out

    def two(into: int, hidden: int, out: int) -> int:
        return free(into, hidden, 9) + free(hidden, out, 9)

    dense = sum(free(c + i * g, g, 9) for i in range(layers)) + conv(c + layers * g, c, 1)
    norm = 2 * c if a["LayerNorm_type"] == "WithBias" else c
    attention = a["num_heads"] + 2 * free(c, c, 1) + free(c, 2 * c, 1) + free(1, c, 9) + free(1, 2 * c, 9)
    hidden = int(c * a["ffn_expansion_factor"])
    feed = free(c, 2 * hidden, 1) + free(1, 2 * hidden, 9) + free(hidden, c, 1)

    def network(into: int, aware: bool) -> int:
        total = free(into, c, 9) + a["num_RDB"] * dense + free(a["num_RDB"] * c, c, 1) + free(c, c, 9)
        for i in range(a["num_FRMA"]):
            total += dense + free((i > 0) * c + t * c, c, 1)
            total += two(2 * c + (n if i or aware else 0), n, n)
            total += aware * (dense + free(t * c, c, 1))
            total += a["num_transformer_block"] * (1 + aware) * (2 * norm + attention + feed)
        return total

    kernels, colours = a["ds_kernel_size"] ** 2, a["in_channels"]
    degradation = network(colours, False) + two(n, n, 3) + two(c // t, c, kernels) + two(c, c, colours)
    if a["stage"] == 1:
        return degradation
    steps = [2, 2] if s == 4 else [s]
    enlarging = sum(free(c, step**2 * c, 9) for step in steps) + free(c, c, 9)
    restoration = network(colours + c, True) + two(n, n, n) + free(kernels, c, 27) + free(c, c, 27)
    restoration += free(c, c, 9) + free(c, colours, 9) + enlarging
    restoration += two(c // t, c, (s * a["us_kernel_size"]) ** 2)
    restoration += two(n, n, 3) + two(n + 2 * colours, n, 3) + two(c, c, colours)
    return degradation + restoration


def memory_prediction(a: Arguments) -> int:
    channels, levels = a["channels"], len(a["channels"]) - 1
    encoder = decoder = 0
    for level in range(1, levels + 1):
        into, c, below = channels[level - 1], channels[level], channels[min(level + 1, levels)]
        into *= 2 if level == 1 and a["motion"] else 1  # differences beside frames
        extra = 0 if a["noskip"][level - 1] else (2 if a["multi"] else 1) * c
        if a["encoder"] == "resnet":
            encoder += conv(into if level > 1 else c, c) + residual(c, 2) + (conv(into, c) if level == 1 else 0)
            decoder += conv(below, c) + residual(c, 2)
        else:
            encoder += conv(into, c) + 2 * conv(c, c)
            decoder += conv(below, c) + conv(c + extra, c) + conv(c, c)
    memories = [(c, a["H"] * a["W"] // 4**level) for level, (c, skipped) in
                enumerate(zip(channels[1:], a["noskip"], strict=True)) if not skipped and a["multi"]]  # fmt: skip
    memory = 0
    for c, pixels in [*memories, (channels[-1], a["H"] * a["W"] // 4**levels)]:
        e = a["embed_size"] * c // channels[-1]
        if a["embedding"] == "FC":
            memory += 3 * conv(c * pixels, e, 1) + conv(2 * e, c * pixels, 1)
        else:
            memory += 3 * conv(c, e, 1 if a["embedding"] == "sep1by1" else 3) + conv(2 * e, c, 1)
        memory += conv(e, e) if a["flat2d"] else 0
    return encoder * (2 if a["QSsep"] else 1) + decoder + conv(channels[1], a["num_out_ch"]) + memory


def fastdvdnet(a: Arguments) -> int:
    def normed(into: int, out: int) -> int:  # a convolution without a bias, and a batch norm
        return 9 * into * out + 2 * out

    image, c, of_frames = a.get("num_in_ch", 3), a.get("num_feat", 32), 3 * a.get("num_frame_feat", 30)
    ends = normed(image + 1, of_frames) + normed(of_frames, c) + normed(c, c) + 9 * c * image
    levels = sum(normed(n // 2, n) + 4 * normed(n, n) + 9 * n * 2 * n for n in (2 * c, 4 * c))
    return 2 * (ends + levels)


def convlstm(a: Arguments) -> int:
    patch = a["num_in_ch"] * a["patch_size"] ** 2
    widths = [patch, *a["num_hidden"]]
    cells = sum((into + c) * 4 * c * a["filter_size"] ** 2 for into, c in itertools.pairwise(widths))
    return cells + widths[-1] * patch


def simvp(a: Arguments) -> int:
    c, t, blocks, stacked = a["hid_S"], a["hid_T"], a["N_S"], a["input_size"] * a["hid_S"]

    def inception(into: int, out: int) -> int:
        groups = 1 if t // 2 % 8 else 8
        return conv(into, t // 2, 1) + sum(conv(t // 2 // groups, out, k) + 2 * out for k in (3, 5, 7, 11))

    encoder = conv(a["num_in_ch"], c, a["spatio_kernel_enc"]) + (blocks - 1) * conv(c, c, a["spatio_kernel_enc"])
    decoder = blocks // 2 * conv(c, 5 * c, a["spatio_kernel_dec"]) + conv(c, a["num_in_ch"], 1)
    first_half = inception(stacked, t) + (a["N_T"] - 1) * inception(t, t)
    second_half = inception(t, t) + (a["N_T"] - 2) * inception(2 * t, t) + inception(2 * t, stacked)
    return encoder + decoder + 2 * blocks * 2 * c + first_half + second_half


COUNTS: dict[str, Callable[[Arguments], int]] = {
    "Baseline": baseline,
    "BaselineLocal": baseline,
    "BasicVSR": basicvsr,
    "BasicVSRPlusPlus": basicvsrpp,
    "ConvLSTM": convlstm,
    "DnCNN": dncnn,
    "ESPCN": espcn,
    "FSRCNN": fsrcnn,
    "EDSR": edsr,
    "EDVR": edvr,
    "FastDVDnet": fastdvdnet,
    "FMANet": fmanet,
    "HAT": hat,
    "IART": iart,
    "IconVSR": iconvsr,
    "MIAVSR": miavsr,
    "MSRResNet": msrresnet,
    "MemoryPrediction": memory_prediction,
    **dict.fromkeys(
        (
            "MemoryEDVR",
            "EDVR_PixSim",
            "EDVR_PixWise",
            "EDVR_PixSentence",
            "EDVR_Concat256",
            "EDVR_Concat128Norm",
            "EDVR_Crop3",
            "EDVR_Crop5",
            "EDVR_NoPCD",
        ),
        memory_edvr,
    ),
    "NAFNet": nafnet,
    "NAFNetLocal": nafnet,
    "GuidedNAFSSR": guided_nafssr,
    "NAFNetSR": nafnetsr,
    "NAFSSR": nafssr,
    "NanoVSR": nanovsr,
    "RecurrentLKVSR": recurrent_lkvsr,
    "GatedLKVSR": gated_lkvsr,
    "RelayLKVSR": gated_lkvsr,
    "RCAN": rcan,
    "RRDBNet": rrdbnet,
    "RealBasicVSRNet": realbasicvsr,
    "RealViformer": realviformer,
    "SPAN": span,
    "SimVP": simvp,
    "SwinIR": swinir,
    "TSPANv2": tspanv2,
}
