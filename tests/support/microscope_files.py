"""Write recordings (t, c, h, w) as microscopes save them, after the descriptions of their formats."""

import json
import struct
from pathlib import Path

import numpy as np
import tifffile

PIXEL = 0.5  # micrometres
INTERVAL = 0.04  # seconds


def fiji(path, frames, time="T", **more):
    metadata = {"axes": f"{time}CYX", "unit": "um", "finterval": INTERVAL}
    tifffile.imwrite(path, frames, imagej=True, resolution=(1 / PIXEL, 1 / PIXEL), metadata=metadata, **more)


def scanimage(path, frames, **settings):
    """A BigTIFF of int16 with the settings in the tag Software, in which the channels take turns."""
    channels = ";".join(str(number + 1) for number in range(frames.shape[1]))
    stated = {"hChannels.channelSave": f"[{channels}]", "hRoiManager.scanFrameRate": 1 / INTERVAL}
    stated |= {"hStackManager.framesPerSlice": 1000} | settings  # the recording was stopped earlier
    software = "\n".join(f"SI.{name} = {value}" for name, value in stated.items())
    form = {"resolution": (1e4 / PIXEL, 1e4 / PIXEL), "resolutionunit": "CENTIMETER", "software": software}
    with tifffile.TiffWriter(path, bigtiff=True) as file:
        for number, page in enumerate(frames.reshape(-1, *frames.shape[2:])):
            file.write(page.astype(np.int16), description=f"frameNumbers = {number}", metadata=None, **form)


def ome_xml(shape, own="", planes=""):
    sizes = " ".join(f'Size{axis}="{length}"' for axis, length in zip("TCYX", shape, strict=True))
    return (
        f'<?xml version="1.0"?><OME xmlns="http://www.openmicroscopy.org/Schemas/OME/2016-06" UUID="urn:uuid:{own}">'
        f'<Image ID="Image:0"><Pixels ID="Pixels:0" DimensionOrder="XYCZT" Type="uint16" {sizes} SizeZ="1" '
        f'PhysicalSizeX="{PIXEL}" PhysicalSizeY="{PIXEL}" TimeIncrement="{1000 * INTERVAL}" TimeIncrementUnit="ms">'
        f"{planes}</Pixels></Image></OME>"
    )


def ome_parts(folder, frames, first_pages):
    """Two files of one OME-TIFF, of which the first has so many pages."""
    pages = frames.reshape(-1, *frames.shape[2:])
    parts = np.split(np.arange(len(pages)), [first_pages])
    planes = "".join(
        f'<TiffData FirstT="{number // frames.shape[1]}" FirstC="{number % frames.shape[1]}" IFD="{number - part[0]}" '
        f'PlaneCount="1"><UUID FileName="{name}.ome.tif">urn:uuid:{name}</UUID></TiffData>'
        for name, part in enumerate(parts)
        for number in part
    )
    paths = [Path(folder, f"{name}.ome.tif") for name in range(2)]
    for name, part in enumerate(parts):
        description = ome_xml(frames.shape, name, planes)
        tifffile.imwrite(paths[name], pages[part], photometric="minisblack", description=description, metadata=None)
    return paths


def micro_manager(folder, frames, first_pages, planned=0):
    """Two files of an 'image stack file' of Micro-Manager, of which the first has so many pages."""
    count, channels = frames.shape[:2]
    summary = {"MicroManagerVersion": "2.0", "Prefix": "a", "Frames": planned or count, "Channels": channels}
    places = [(channel, 0, time, 0) for time in range(count) for channel in range(channels)]
    paths = [Path(folder, name) for name in ("a_MMStack_Pos0.ome.tif", "a_MMStack_Pos0_1.ome.tif")]
    for path, part in zip(paths, (places[:first_pages], places[first_pages:]), strict=True):
        path.write_bytes(_image_stack_file(frames[None], part, json.dumps(summary).encode()))
    return paths


def micro_manager_positions(folder, positions, *, separate=False):
    """The recordings (p, t, c, h, w) of several positions of the stage: in one 'image stack file', or in one each."""
    count, frames, channels = positions.shape[:3]
    summary = {"MicroManagerVersion": "2.0", "Prefix": "a", "Frames": frames, "Channels": channels, "Positions": count}
    places = [(channel, 0, time, position) for time, position, channel in np.ndindex(frames, count, channels)]
    parts = [[place for place in places if place[3] == own] for own in range(count)] if separate else [places]
    paths = [Path(folder, f"a_MMStack_Pos{number}.ome.tif") for number in range(len(parts))]
    for path, part in zip(paths, parts, strict=True):
        path.write_bytes(_image_stack_file(positions, part, json.dumps(summary).encode()))
    return paths


def _image_stack_file(positions, places, summary):
    """https://micro-manager.org/Micro-Manager_File_Formats: each header has 162 bytes, and the first two tags more."""
    frames = positions[0]
    height, width = frames.shape[2:]
    imagej = f"ImageJ=1.53\nchannels={frames.shape[1]}\nframes={len(frames)}\nhyperstack=true\nunit=um\n"
    texts = [ome_xml(frames.shape).encode() + b"\0", imagej.encode() + b"\0", b'{"Camera": "a"}\0']
    content = bytearray(40) + summary
    ome, of_imagej, of_page, resolution = (np.cumsum([0, *map(len, texts)]) + len(content)).tolist()
    content += b"".join(texts) + struct.pack("<II", int(1e4 / PIXEL), 1)
    offsets = []
    for channel, _, time, position in places:
        descriptions = [] if offsets else [(270, 2, len(texts[0]), ome), (270, 2, len(texts[1]), of_imagej)]
        offsets.append(len(content))
        values = positions[position, time, channel].astype("<u2").tobytes()
        start = len(content) + 162 + 12 * len(descriptions)
        numbers = {256: width, 257: height, 258: 16, 259: 1, 262: 1, 273: start, 277: 1, 278: height, 279: len(values)}
        tags = [(code, 4, 1, value) for code, value in numbers.items()] + descriptions
        tags += [(282, 5, 1, resolution), (283, 5, 1, resolution), (296, 3, 1, 3), (51123, 2, len(texts[2]), of_page)]
        tags.sort(key=lambda tag: tag[0])
        content += struct.pack("<H", len(tags)) + b"".join(struct.pack("<HHII", *tag) for tag in tags)
        content += struct.pack("<I", start + len(values) if len(offsets) < len(places) else 0) + values
    head = (42, offsets[0], 54773648, len(content), 483765892, 0, 99384722, 0, 2355492, len(summary))
    content[:40] = b"II" + struct.pack("<H9I", *head)
    content += struct.pack("<II", 3453623, len(places))
    return content + b"".join(struct.pack("<5I", *place, at) for place, at in zip(places, offsets, strict=True))
